"""An error in a log means that something is wrong: each error line of a run has to be explained by one of its faults.

The lines come from SQLite's log in the host and client processes, and from the stderr of every `dust` command that
stays. A line is explained if CAUSES names its text, and one of the causes that are listed there was present when it was
logged, or had ended less than AFTERMATH_S before. A request that has timed out needs an outage. Any other error line
is a violation, whatever the faults were.
"""
import collections
import glob
import math
import re
import time
from pathlib import Path

from cluster import SLOW
from tool import DUST

AFTERMATH_S = 15  # the longest that a request begun during a fault can take to fail
SQLITE_NOTICE, SQLITE_WARNING = 27, 28
TIMED_OUT = (5, 7690)  # SQLITE_BUSY and SQLITE_IOERR_COMMIT_ATOMIC, which the command logs as warnings
PREFIX, MORE = "dust: ", "[...]"

# What can be present. The first three concern the disk of one member, and explain only the lines of that member.
FULL, FAILING, SLOW_DISK = "full disk", "failing disk", "slow disk"
DISK_MODES = {1: FULL, 2: FAILING, 3: FULL}  # of preload.c
OUTAGE = "outage"  # some member is down, cut off, stopped, or cannot write its log
HARMLESS = {"checkpoint", "long_reader", "clock_jump", "signal_storm", "receiver_down"}  # these faults are no outage

CAUSES = [
    (r"No space left on device|disk is full|^os_unix.c:\d+: \(28\)", FULL),
    (r"Input/output error|^os_unix.c:\d+: \(5\)", FAILING),
    (r"the disk that holds this member's log is full", FULL),
    (r"the disk that holds this member's log is failing", FAILING),
    (r"the disk was full or failing for a moment", FULL, FAILING),
    # SQLite does not tell why it could not create or write a file of the feed.
    (r"disk I/O error|unable to open database file|^cannot open file at line|open\(\S+/changes-", FULL, FAILING),
    (r"a write to the log .* has not finished after", SLOW_DISK),
    (r"event loop thread does not answer", SLOW_DISK, "freeze"),
    (r"this member was removed from its cluster|this member is offline and no longer takes part", "replace"),
    (r"the files that the program has written are not stored .* (taking too long|has stopped watching)", OUTAGE),
    (r"cannot read: this program has lost its lock", OUTAGE),
    (r"the webhook .* cannot deliver .* 503", "receiver_down"),
    # After a takeover, `dust run` may host the member. It refuses a new database unless its machine runs the program.
    (r"can become a database only on the machine that runs the program", "takeover"),
]

CAPTURE = """
import ctypes
sqlite = ctypes.CDLL("libsqlite3.so.0")
descriptor = ctypes.c_void_p(os.open(arg, os.O_WRONLY | os.O_CREAT | os.O_APPEND))
sqlite.sqlite3_shutdown()
assert sqlite.sqlite3_config(16, ctypes.CDLL(None).faults_log_message, descriptor) == 0  # SQLITE_CONFIG_LOG
sqlite.sqlite3_initialize()
"""

Line = collections.namedtuple("Line", "at process text code", defaults=[None])


def capture(process):
    """For a Worker that has not used SQLite yet."""
    process.py(CAPTURE, process.box.path("log-" + process.name))


def captured(path):
    """The error lines that dust has logged. vfs/util/log_pieces.h has the form of a long one."""
    process, begun = Path(path).name.removeprefix("log-"), {}
    for record in Path(path).read_text(errors="replace").split("\0")[:-1]:
        at, thread, code, text = record.split(" ", 3)
        if text.startswith(PREFIX) and int(code) & 0xff not in (SQLITE_NOTICE, SQLITE_WARNING):
            text = begun.pop(thread, "") + text.removeprefix(PREFIX).removeprefix(MORE)
            if text.endswith(MORE):
                begun[thread] = text.removesuffix(MORE)
            else:
                yield Line(float(at), process, text, int(code))


def printed(process):
    for at, line in zip(process.stderr_times, process.stderr):
        if found := re.search(r"(?:^|: |Z )error: (.*)", line):
            yield Line(at, process.name, found[1])


class ErrorLines:
    def __init__(self, run):
        self.run = run
        self.periods = []  # of causes: [cause, member's name or None, start, end]

    def begin(self, cause, member=None):
        """Returns what end() takes."""
        self.periods.append([cause, member and member.name, time.monotonic(), math.inf])
        return self.periods[-1]

    @staticmethod
    def end(period):
        period[3] = min(period[3], time.monotonic())

    def set(self, member, causes, present=None):
        """Of these causes, only `present` is now at the member."""
        for period in self.periods:
            if period[0] in causes and period[1] == member.name:
                self.end(period)
        if present is not None:
            self.begin(present, member)

    def begin_faults(self, names):
        return [self.begin(cause) for cause in [*names, *[OUTAGE] * bool(set(names) - HARMLESS)]]

    def is_explained(self, line):
        present = {cause for cause, member, start, end in self.periods
                   if member in (None, line.process[0]) and start <= line.at <= end + AFTERMATH_S * SLOW}
        if line.code in TIMED_OUT:
            return OUTAGE in present
        return any(re.search(pattern, line.text) and present & set(causes) for pattern, *causes in CAUSES)

    def lines(self):
        found = [line for path in glob.glob(self.run.box.path("log-*")) for line in captured(path)]
        found += [line for p in self.run.box.processes if p.argv[0] == DUST for line in printed(p)]
        return sorted(found, key=lambda line: line.at)

    def check(self):
        """Adds one violation for each kind of unexplained line. Returns how many lines were explained."""
        lines, kinds = self.lines(), collections.defaultdict(list)
        with open(self.run.box.path("errors.log"), "w") as file:
            for line in lines:
                is_explained = self.is_explained(line)
                print("%7.2f %s %s: %s" % (line.at - self.run.begun, " " if is_explained else "!", line.process,
                                           line.text), file=file)
                if not is_explained:
                    kinds[re.sub(r"\S*[0-9/]\S*", "", line.text)].append(line)
        self.run.violations += ["log: no fault explains %d lines like this of %s at %.2f s: %s" % (
            len(like), like[0].process, like[0].at - self.run.begun, like[0].text) for like in kinds.values()]
        return len(lines) - sum(map(len, kinds.values()))
