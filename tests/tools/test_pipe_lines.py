"""A test sees every line that a child process has written, however late the thread is that empties the pipe."""
import os

from cluster import SLOW
from pipe_lines import PipeLines


def test_lines_are_seen_without_the_thread_and_only_when_complete():
    reading, writing = os.pipe()
    with open(reading) as pipe:
        lines = PipeLines(pipe)
        assert lines.now() == []
        os.write(writing, b"one\ntw\xc3")
        assert lines.now() == ["one\n"]
        os.write(writing, b"\xb6\r\nthree")
        assert lines.now() == ["one\n", "twö\n"]
        os.close(writing)
        assert lines.now() == ["one\n", "twö\n", "three"] and len(lines.times) == 3


def test_the_thread_takes_more_than_the_pipe_holds_and_ends_with_it():
    reading, writing = os.pipe()
    expected = [f"{number}\n" for number in range(50_000)]
    with open(reading) as pipe:
        lines = PipeLines(pipe).start()
        with open(writing, "w") as child:
            child.writelines(expected)
        lines.thread.join(10 * SLOW)
        assert not lines.thread.is_alive() and lines.now() == expected
