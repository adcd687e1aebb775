"""The tests' own view of processes."""
import subprocess

from cluster import PYTHON, wait_until
from process_tree import is_running

ENDS_ITS_MAIN_THREAD = """
import ctypes, sys, threading
threading.Thread(target=sys.stdin.read).start()
ctypes.CDLL(None).pthread_exit(None)
"""


def test_a_process_runs_until_its_last_thread_has_ended():
    """Until then it has its descriptors, so a killed member still listens."""
    with subprocess.Popen([PYTHON, "-S", "-c", ENDS_ITS_MAIN_THREAD], stdin=subprocess.PIPE) as p:
        def is_zombie():
            with open(f"/proc/{p.pid}/stat") as file:
                return ") Z " in file.read()
        wait_until("its main thread has ended", is_zombie)
        assert is_running(p.pid)
        p.kill()
        wait_until("it has ended", lambda: not is_running(p.pid))
