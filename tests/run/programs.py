"""Programs under `dust run`. With --builtin-sqlite nothing is preloaded, so Python's SQLite counts as its own."""
import contextlib
import glob
import os
import signal

from cluster import Process, Worker, wait_until
from tool import DUST


def through_view(box, path=None, *flags, name="program", env=None, **args):
    """A program whose connection `main` is open on the member at `path`, if that is given."""
    program = Worker(box, name, load=False, env=env, prefix=[DUST, "run", "--builtin-sqlite", *flags, "--"])
    if path is not None:
        program.open(path, **args)
    return program


def dust_run(box, *arguments, env=None, name="run"):
    return Process(box, [DUST, "run", *arguments], env, name)


def said(process, text):
    return wait_until("%s says: %s" % (process.name, text),
                      lambda: [line for line in process.stderr if text in line])[0]


def is_running(pid):
    try:
        with open("/proc/%d/stat" % pid) as file:
            return file.read().rpartition(") ")[2][0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def children(pid):
    found = []
    for path in glob.glob("/proc/%d/task/*/children" % pid):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(path) as file:  # the thread has ended
            found += map(int, file.read().split())
    return found


def tree(pid):
    """The process and its descendants, from the top."""
    return [pid] + [each for child in children(pid) for each in tree(child)]


def signal_all(pids, number=signal.SIGKILL):
    for pid in pids:
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            pass


def run_and_kill(program, path, script):
    """A child process of the program runs the script, and is then killed."""
    program.py("""
        import subprocess
        code = '''if True:
            import sqlite3, sys, time
            db = sqlite3.connect(sys.argv[1], isolation_level=None)
            db.executescript(sys.argv[2])
            print("done", flush=True)
            time.sleep(100)'''
        child = subprocess.Popen([sys.executable, "-c", code, *arg], stdout=subprocess.PIPE)
        assert child.stdout.readline()
        child.kill()
        child.wait()
    """, [path, script])
