"""The lines that a child process has written to a pipe.

A thread empties the pipe, so that the child never blocks. On a busy machine that thread can be late. So `now()` empties
the pipe too: a test that has seen an effect of the child also sees every line that the child wrote before it.

Invariants
  - The pipe is read, and the lines are added, under one lock. So they keep their order.
  - A line is listed once it is complete, or the pipe has ended.
"""
import codecs
import io
import os
import select
import threading
import time
from typing import IO, Self

READ_SIZE = 1 << 16  # all that a pipe holds


class PipeLines:
    def __init__(self, pipe: IO[str]) -> None:
        self.times: list[float] = []  # when each line was read
        self._lines: list[str] = []
        self._unfinished, self._has_ended = "", False
        self._pipe, self._lock = pipe, threading.Lock()
        self._decoder = io.IncrementalNewlineDecoder(codecs.getincrementaldecoder("utf-8")("replace"), translate=True)
        os.set_blocking(pipe.fileno(), False)
        self.thread = threading.Thread(target=self._follow, daemon=True)  # ends with the pipe

    def start(self) -> Self:
        self.thread.start()
        return self

    def now(self) -> list[str]:
        """The list of all lines so far. It is always the same list, and goes on growing."""
        with self._lock:
            if not self._has_ended:
                self._read()
        return self._lines

    def _read(self) -> None:
        try:
            data = os.read(self._pipe.fileno(), READ_SIZE)
        except BlockingIOError:
            return
        self._has_ended = not data
        *complete, self._unfinished = (self._unfinished + self._decoder.decode(data, self._has_ended)).split("\n")
        lines = [line + "\n" for line in complete]
        if self._has_ended and self._unfinished:
            lines.append(self._unfinished)
        self.times += [time.monotonic()] * len(lines)
        self._lines += lines

    def _follow(self) -> None:
        readable = select.poll()
        readable.register(self._pipe, select.POLLIN)
        while not self._has_ended:
            readable.poll()
            self.now()
