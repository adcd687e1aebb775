"""Calls the Python package's helpers on app.db, as test_helpers.py tells it to. The argument names the driver.

    write NAME MS   inserts NAME in a transaction with that timeout
    hold NAME MS    the same, but the first run waits for a line before it ends
    fail NAME MS    the same, but the function raises an error
    watch NAME      waits until NAME is there
    ready

Each run of the function prints "running". Each line gets a last answer that begins with "= "."""
import asyncio
import sys

import sqlite_dust
import sqlite_dust.aio

INSERT = "INSERT INTO t VALUES('%s')"
COUNT = "SELECT count(*) FROM t WHERE x = '%s'"


def say(*words):
    print(" ".join(map(str, words)).replace("\n", " "), flush=True)


def connect():
    return sqlite_dust.connect("app.db", plain_off_linux=True)


async def open_connection(driver):
    """Returns the connection, and a function that runs a query and returns its rows."""
    if driver == "sqlite3":
        db = connect()
        return db, lambda sql: db.execute(sql).fetchall()
    if driver == "django":
        from django.conf import settings
        settings.configure(DATABASES={"default": {"ENGINE": "sqlite_dust.django", "NAME": "app.db",
                                                  "OPTIONS": {"plain_off_linux": True, "transactions": "auto"}}})
        from django.db import connection
        return connection, lambda sql: connection.cursor().execute(sql).fetchall()
    if driver == "sqlalchemy":
        import sqlalchemy
        engine = sqlalchemy.create_engine("sqlite://", creator=connect, future=True)
        db = engine.connect()
        return db, lambda sql: db.connection.driver_connection.execute(sql).fetchall()
    sqlite_dust.connect(":memory:", plain_off_linux=True).close()
    if driver == "aiosqlite":
        import aiosqlite
        db = await aiosqlite.connect("app.db")
        return db, db.execute_fetchall
    from sqlalchemy.ext.asyncio import create_async_engine
    db = await create_async_engine("sqlite+aiosqlite:///app.db").connect()
    return db, (await db.get_raw_connection()).driver_connection.execute_fetchall


async def obey(db, query, is_async, verb, name="", ms=0):
    runs = []

    def after_insert():
        runs.append(name)
        say("running")
        if verb == "hold" and len(runs) == 1:
            sys.stdin.readline()
        if verb == "fail":
            raise KeyError(name)
        return len(runs)

    def body(_):
        query(INSERT % name)
        return after_insert()

    async def async_body(_):
        await query(INSERT % name)
        return after_insert()

    if verb == "ready":
        return str(await sqlite_dust.aio.is_ready(db) if is_async else sqlite_dust.is_ready(db)).lower()
    if verb == "watch" and is_async:
        async for _ in sqlite_dust.aio.watch(db):
            if (await query(COUNT % name))[0][0]:
                return "seen"
            say("watching")
    if verb == "watch":
        for _ in sqlite_dust.watch(db):
            if query(COUNT % name)[0][0]:
                return "seen"
            say("watching")
    if is_async:
        return "committed %d" % await sqlite_dust.aio.transaction(db, async_body, timeout=int(ms) / 1000)
    return "committed %d" % sqlite_dust.transaction(db, body, timeout=int(ms) / 1000)


async def main(driver):
    db, query = await open_connection(driver)
    while line := sys.stdin.readline():
        try:
            say("=", await obey(db, query, "aiosqlite" in driver, *line.split()))
        except sqlite_dust.UnknownOutcomeError as error:
            say("= UnknownOutcomeError", error.id, error.after)
        except Exception as error:
            say("=", type(error).__name__, error)


if sys.argv[2:] == ["macOS"]:
    sqlite_dust._system.is_off_linux = lambda: True
asyncio.run(main(sys.argv[1]))
