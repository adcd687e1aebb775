"""Once every fault is healed, the cluster has its first shape again, and the doctor is content on every member."""
import json
import os

import tool
from cluster import Late, wait_until

PATIENCE_S = 90
PROGRAM_FAULTS = {"hang_program", "crash_program", "kill_program"}


def all_have_crashed(run):
    restarts = run.members[0].sql("SELECT restarts FROM dust_programs WHERE state = 'waiting'")
    return bool(restarts) and all(count for count, in restarts)


def is_true(run, finding):
    """Whether the finding is about something that the harness cannot heal."""
    if finding["check"] == "disk":
        disk = os.statvfs(run.box.dir)
        return disk.f_bavail < disk.f_blocks / 10
    if finding["check"] == "write_conflicts":  # the clients read before they write, to provoke just that
        return True
    if finding["check"] == "versions":
        return len({m.library() for m in run.members}) > 1
    if finding["check"] == "program_restarts":  # the doctor tells of a crash for ten minutes
        return not PROGRAM_FAULTS.isdisjoint(run.counts)
    if finding["check"] == "cannot_take_over":  # and after two, the lock is not passed to that member for as long
        return "keeps failing" in finding["advice"] and not PROGRAM_FAULTS.isdisjoint(run.counts)
    if finding["check"] == "no_standby":  # if that has happened to all that wait, or their last start was cut short
        return not PROGRAM_FAULTS.isdisjoint(run.counts) and all_have_crashed(run)
    return False


def complaints(run, m):
    """The doctor's findings, and what it has written to stderr, which follows them in the output."""
    output = tool.run("doctor", m.path, "--json", code=None)
    findings, end = json.JSONDecoder().raw_decode(output)
    problems = [f["problem"] for f in findings if f["level"] != "advice" and not is_true(run, f)]
    return ["%s: %s" % (m.name, text) for text in problems + output[end:].strip().splitlines()]


def wrong_roles(run):
    roles = sorted(role for role, in run.members[0].sql("SELECT role FROM dust_members"))
    wanted = sorted("spare" if m.name == "s" else "voter" for m in run.members)
    return [] if roles == wanted else ["the roles are %s, not %s" % (roles, wanted)]


def check(run):
    """While the clients are still at work."""
    found = []

    def is_content():
        found[:] = wrong_roles(run) + [text for m in run.members for text in complaints(run, m)]
        return not found
    try:
        wait_until("a content doctor", is_content, PATIENCE_S, every=0.5)
    except Late:
        run.violations += ["doctor: " + text for text in found]
