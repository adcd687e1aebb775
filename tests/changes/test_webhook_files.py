"""`--webhook` beside `dust run --files`."""
import contextlib
import os

import pytest

import tool
from cluster import Worker, address, wait_until
from receiver import Receiver


@pytest.mark.parametrize("db", ["*.db", "app.db"], ids=["pattern", "single"])
def test_only_the_rows_of_the_program_are_sent(box, db):
    data = box.path("data")
    os.mkdir(data)
    with contextlib.closing(Receiver()) as receiver:
        program = Worker(box, "a", load=False, prefix=[
            tool.DUST, "run", "--db", f"{data}/{db}", "--bind", address(), "--lock", "app", "--files", data,
            "--webhook", receiver.url, "--"])
        program.open(f"{data}/app.db")
        program.sql("CREATE TABLE t(id INTEGER PRIMARY KEY, v)")
        wait_until("the webhook sends", lambda: program.sql("INSERT INTO t(v) VALUES(1)") or receiver.messages)
        program.py("import pathlib; pathlib.Path(arg).write_text('private')", f"{data}/upload")
        program.sql("INSERT INTO t VALUES(1000000, 'last')")
        wait_until("the last row arrives", lambda: "'last'" in str(receiver.messages))
        assert {event["table"] for message in receiver.messages for event in message["events"]} == {"t"}
