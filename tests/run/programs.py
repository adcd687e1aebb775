"""Programs under `dust run`. With --builtin-sqlite nothing is preloaded, so Python's SQLite counts as its own."""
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
