# `dust doctor --alert`.
alert_sources = files('target.c')
