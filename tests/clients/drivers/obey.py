"""For test_failed_commit.py: obey.py DRIVER, where that is python, django or sqlalchemy."""
import sys

import sqlite_dust


def python():
    db = sqlite_dust.connect("app.db", timeout=30)
    return {"begin": lambda: None, "commit": db.commit, "rollback": db.rollback}, db.execute


def django():
    from django.conf import settings
    settings.configure(DATABASES={"default": {"ENGINE": "sqlite_dust.django", "NAME": "app.db"}})
    from django.db import connection as db
    calls = {"begin": lambda: db.set_autocommit(False), "commit": db.commit, "rollback": db.rollback}
    return calls, lambda sql: db.cursor().execute(sql)


def sqlalchemy():
    from sqlalchemy import create_engine
    engine = create_engine("sqlite:///app.db", creator=lambda: sqlite_dust.connect("app.db", timeout=30), future=True)
    db = engine.connect()
    return {"begin": db.begin, "commit": db.commit, "rollback": db.rollback}, db.exec_driver_sql


calls, execute = globals()[sys.argv[1]]()
for line in map(str.strip, sys.stdin):
    try:
        calls[line]() if line in calls else execute(line)
        print("ok", flush=True)
    except Exception as error:
        print("error:", type(error).__name__, str(error).replace("\n", " "), flush=True)
