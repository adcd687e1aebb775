"""The harness's check of error lines: a line needs a cause that is listed for it, at its time and on its member."""
import types

import pytest

import error_lines
from cluster import SLOW
from error_lines import AFTERMATH_S, FULL, OUTAGE, Line

NO_SPACE = "cannot create app.db-dust/raft/log-7: No space left on device"
NO_LEADER = "no leader is known. Check that a majority of the voters is running and reachable"


@pytest.mark.short
@pytest.mark.parametrize("at, process, text, is_explained", [
    (110, "a-client", NO_SPACE, True),
    (110, "b", NO_SPACE, False),
    (110, "b", NO_LEADER, True),
    (99, "b", NO_LEADER, False),
    (119 + AFTERMATH_S * SLOW, "b", NO_LEADER, True),
    (121 + AFTERMATH_S * SLOW, "b", NO_LEADER, False),
    (110, "a", "its state directory was cloned or restored from an old backup", False),
])
def test_what_explains_a_line(at, process, text, is_explained):
    errors = error_lines.ErrorLines(None)
    errors.periods = [[FULL, "a", 100, 120], [OUTAGE, None, 100, 120]]
    assert errors.is_explained(Line(at, process, text, 5 if text == NO_LEADER else 10)) == is_explained


def test_the_pieces_of_a_line_are_joined_by_thread(tmp_path):
    records = ["1.0 7 10 dust: the first [...]", "1.1 8 27 dust: a notice", "1.2 8 28 dust: a warning",
               "1.3 8 1 no such table: t", "1.4 8 13 dust: another", "1.5 7 10 dust: [...]and the rest",
               "1.6 7 10 dust: cut"]
    (tmp_path / "log-a").write_text("\0".join(records))
    assert list(error_lines.captured(tmp_path / "log-a")) == [
        Line(1.4, "a", "another", 13), Line(1.5, "a", "the first and the rest", 10)]


def test_the_lines_of_a_command_are_told_by_their_level():
    lines = ["2026-01-31T14:05:09Z error: one\n", "dust: error: two\n", "dust: warning: no\n", "role: leader\n",
             "2026-01-31T14:05:09Z archive file:///a: error: three\n"]
    process = types.SimpleNamespace(name="a", stderr=lines, stderr_times=range(5))
    assert [line.text for line in error_lines.printed(process)] == ["one", "two", "three"]
