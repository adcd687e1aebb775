"""After a VACUUM, deleted values are gone from the private files of each view (tools/dust/run/view/wal_updates.c)."""
import pytest

from erasing import ERASE, VALUE, files_with_value, store, unnamed_files_with_value, wait_erased
from programs import through_view


@pytest.mark.parametrize("mode", ["wal", "persist"])
def test_the_writer_and_a_reader_on_another_member_keep_nothing(box, mode):
    writer, reader = programs = [through_view(box, m.path, name="on-" + m.name) for m in box.cluster(2)]
    for program in programs:
        assert program.one("PRAGMA journal_mode = " + mode) == mode
    store(writer)
    assert reader.one("SELECT name FROM person") == VALUE
    assert unnamed_files_with_value(reader)

    writer.script(ERASE)
    wait_erased(lambda: files_with_value(box.dir) + unnamed_files_with_value(writer) + unnamed_files_with_value(reader))
    reader.sql("INSERT INTO person VALUES('later')")
    assert writer.sql("SELECT name FROM person") == [("later",)]
