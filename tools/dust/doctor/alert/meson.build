# `dust doctor --alert`.
alert_rules = files('decision.c', 'failovers.c', 'notice.c', 'problems.c')
alert_sources = alert_rules + files('looks.c', 'survey.c', 'target.c', 'watch.c')
