"""If the doctor is content on any member, the server of supervised.py has to survive the death of its machine.

Each fault here first takes something from the other members, often all that could take over. Then it asks the doctor on
every member. If one is content, the holder's machine is killed, and a later copy has to commit with nothing healed.

A slow machine causes no violation: the doctor gets NOTICE_S to learn of the harm, a warning is never held against it,
and the next copy gets far longer than its longest back-off, while the clients rest."""
import contextlib
import json
import signal

import healed
import supervised
import tool
from cluster import Late, wait_until

NOTICE_S = 30
CALM_S = 8  # for the warnings about earlier faults to pass
START_S = 90
LASTING = {"disk", "versions", "program_restarts", "write_conflicts"}
SURVIVED, WARNED = "failovers after a content doctor", "warnings of no failover"


def is_content(run, m):
    """Warnings that last for the whole run do not count, or they would hide every miss."""
    try:
        findings = json.loads(tool.run("doctor", m.path, "--json", code=None))
    except json.JSONDecodeError:  # it could not look
        return False
    return all(f["level"] == "advice" or (f["check"] in LASTING and healed.is_true(run, f)) for f in findings)


def content_member(run, is_harmful):
    """Waits for the answer that is to be expected, and returns the last one."""
    answers = []

    def is_expected():
        answers.append(next((m for m in run.up() if is_content(run, m)), None))
        return (answers[-1] is None) == is_harmful
    with contextlib.suppress(Late):
        wait_until("the doctor's answer", is_expected, NOTICE_S if is_harmful else CALM_S, every=0.5)
    return answers[-1]


def judge(run, situation, is_harmful):
    content = content_member(run, is_harmful)
    if content is None:
        run.survival[WARNED] += is_harmful
        return "the doctor warns"
    copy = supervised.active(run)
    if copy is None:
        return "no copy runs"
    holder, token, _ = copy
    holder.kill9()
    try:
        supervised.await_rows(run, "a later copy commits",
                              lambda: any(later > token for later, _ in supervised.events(run, "wrote")))
    except Late:
        run.violations.append("survival: the doctor on %s was content (%s), but no copy worked after %s was killed" % (
            content.name, situation, holder.name))
        return "no copy followed that on " + holder.name
    run.survival[SURVIVED] += 1
    return "the doctor was content, and a copy followed that on " + holder.name


def trial(is_harmful):
    """Makes a fault of a function that gets the other members, and an ExitStack for what heals them.

    Run.revive() starts the machines that were killed."""
    def make_fault(harm):
        def fault(run):
            if run.leaving or not all(m.up() and m.server.process for m in run.members):
                return
            run.waiting.leave_unmeasured()
            holder, _, _ = wait_until("a copy runs", lambda: supervised.active(run), START_S, every=0.1)
            others = [m for m in run.members if m is not holder]
            run.random.shuffle(others)
            with contextlib.ExitStack() as healing:
                harm(others, healing)
                outcome = judge(run, harm.__name__, is_harmful)
            yield outcome
        fault.__name__ = harm.__name__
        return fault
    return make_fault


def end_standbys(members, healing):
    for m in members:
        m.server.kill()
        healing.callback(m.server.start)


@trial(is_harmful=False)
def kill_holder(others, healing):
    """Nothing else is wrong."""


@trial(is_harmful=False)
def one_standby(others, healing):
    end_standbys(others[1:], healing)


@trial(is_harmful=True)
def no_standby(others, healing):
    """The members go on, as if they had been started with `dust serve`."""
    end_standbys(others, healing)


@trial(is_harmful=True)
def frozen_standbys(others, healing):
    for m in others:
        m.server.process.freeze()
        healing.callback(supervised.send, m.server.process.pid, signal.SIGCONT)


@trial(is_harmful=True)
def full_standby(others, healing):
    """The only one has a full disk."""
    end_standbys(others[1:], healing)
    others[0].disk(3)  # even for the space that its log has already
    healing.callback(others[0].disk, 0)


@trial(is_harmful=True)
def bare_majority(others, healing):
    for m in others[:(len(others) + 1) // 2]:
        m.kill9()


FAULTS = [kill_holder, one_standby, no_standby, frozen_standbys, full_standby, bare_majority]
