"""Runs a writer in a child process, and kills it at one of its system calls, which it follows with ptrace.

Each line of input is the JSON of run()'s arguments, and is answered by the JSON of its result."""
import ctypes
import json
import os
import signal
import sqlite3
import struct
import sys
import traceback

TRACEME, SYSCALL, SETOPTIONS, GET_SYSCALL_INFO = 0, 24, 0x4200, 0x420E
TRACESYSGOOD, EXITKILL = 1, 1 << 20

# Those that tools/dust/run/view/filter.c may trap, whatever their arguments, and close, which releases locks.
NAMES = """write pwrite64 ftruncate fsync fdatasync read pread64 fcntl fstat newfstatat statx mmap open openat creat
    unlink unlinkat close""".split()
resolve = ctypes.CDLL("libseccomp.so.2").seccomp_syscall_resolve_name
CALLS = {resolve(name.encode()): name for name in NAMES}

libc = ctypes.CDLL(None, use_errno=True)
libc.ptrace.argtypes = [ctypes.c_long, ctypes.c_long, ctypes.c_void_p, ctypes.c_void_p]


def ptrace(request, pid, address=0, data=0):
    if libc.ptrace(request, pid, address, data) < 0:
        raise OSError(ctypes.get_errno(), "ptrace")


def write(path, mode, value, progress):
    db = sqlite3.connect(path, isolation_level=None, timeout=30)
    assert db.execute("PRAGMA journal_mode = " + mode).fetchall() == [(mode,)]
    db.execute("PRAGMA cache_size = 2")
    os.write(progress, b"opened ")
    db.execute("BEGIN IMMEDIATE")
    db.execute("UPDATE t SET value = ?, pad = randomblob(3000)", (value,))
    os.write(progress, b"written ")
    db.execute("COMMIT")
    os.write(progress, b"committed ")
    db.close()


def advance(pid):
    """To the next entry to a call, or exit from it. Returns false if the writer has finished."""
    ptrace(SYSCALL, pid)
    status = os.waitpid(pid, 0)[1]
    assert status == 0 or (os.WIFSTOPPED(status) and os.WSTOPSIG(status) == signal.SIGTRAP | 0x80), status
    return status != 0


def call_of(pid, progress):
    info = ctypes.create_string_buffer(88)
    ptrace(GET_SYSCALL_INFO, pid, len(info), info)
    number, fd = struct.unpack_from("QQ", info, 24)
    return "report" if (CALLS.get(number), fd) == ("write", progress) else CALLS.get(number)


def is_on_processor(pid):
    with open("/proc/%d/stat" % pid) as file:
        return file.read().rpartition(") ")[2][0] == "R"


def follow(pid, n, moment, progress, calls):
    """Returns whether it came to call n, and was killed."""
    os.waitpid(pid, 0)
    ptrace(SETOPTIONS, pid, 0, TRACESYSGOOD | EXITKILL)
    while advance(pid):
        if name := call_of(pid, progress):
            calls.append(name)
        if len(calls) == n:
            if moment == "after":
                advance(pid)
            elif moment == "during":  # when it waits for the answer, unless that comes first
                ptrace(SYSCALL, pid)
                while is_on_processor(pid):
                    os.sched_yield()
            os.kill(pid, signal.SIGKILL)
            while os.WIFSTOPPED(os.waitpid(pid, 0)[1]):
                pass
            return True
        if not advance(pid):
            break
    return False


def run(path, mode, value, n, moment):
    reading, progress = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            ptrace(TRACEME, 0)
            signal.raise_signal(signal.SIGSTOP)
            write(path, mode, value, progress)
            os._exit(0)
        finally:
            traceback.print_exc()
            os._exit(1)
    os.close(progress)
    calls = []
    killed = follow(pid, n, moment, progress, calls)
    with open(reading) as file:
        return {"killed": killed, "calls": calls, "progress": file.read().split()}


if __name__ == "__main__":
    for line in sys.stdin:
        print(json.dumps(run(*json.loads(line))), flush=True)
