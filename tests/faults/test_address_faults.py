"""Two machines never have the application's address, whatever fails, and the client is served again."""
import contextlib
import random
import socket
import struct
import subprocess
import time
from pathlib import Path
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM

import pytest

import seeds
from address_lan import V4, V6, Lan
from cluster import SLOW, scaled, wait_until

# Each fault is a series of steps on the machine that runs the program.
FAULTS = ["power-off", "cut", "partition", "kill-run", "freeze-run", "kill-keeper", "freeze-keeper", "stop", "transfer",
          "crash", "pause", "kill-keeper transfer", "kill-keeper stop", "kill-keeper kill-run", "kill-keeper cut",
          "freeze-keeper transfer", "freeze-keeper stop", "freeze-keeper kill-run", "freeze-keeper crash",
          "freeze-keeper partition"]


@pytest.fixture
def lan(request, tmp_path):
    with contextlib.closing(Lan(tmp_path, getattr(request, "param", 1))) as made:
        yield made


def addresses(machine):
    return subprocess.check_output([*machine.namespace.enter, "ip", "-oneline", "address"], text=True)


def take_step(lan, step, holder, other):
    signals = {"kill-run": ("run", SIGKILL), "freeze-run": ("run", SIGSTOP), "stop": ("run", SIGTERM),
               "kill-keeper": ("address", SIGKILL), "freeze-keeper": ("address", SIGSTOP)}
    if step in signals:
        holder.signal(*signals[step])
    elif step in ("cut", "power-off"):
        lan.switch.ip(f"link set {holder.link} down")
    elif step == "partition":  # the client still reaches it
        holder.namespace.ip(*(f"route add blackhole {m.ip}" for m in lan.machines if m is not holder))
    elif step == "transfer":
        assert other.dust("transfer", other.ip, other.data, "--lock", "app").returncode == 0
    elif step == "crash":
        lan.client.ask(V4, text=b"crash")
    else:
        assert holder.dust("pause", holder.data).returncode == 0
        assert lan.owners(V4) == lan.owners(V6) == []
        assert holder.dust("resume", holder.data).returncode == 0
    if step == "power-off":
        holder.signal("address", SIGKILL)
        holder.signal("run", SIGKILL)


def mend(lan, fault, machine):
    if fault.endswith("stop"):
        machine.processes["run"].wait(60 * SLOW)
    lan.switch.ip(f"link set {machine.link} up")
    machine.namespace.ip("route flush type blackhole")
    for role in "run", "address":
        machine.signal(role, SIGCONT)
    machine.start_keeper()
    machine.start_run()


@pytest.mark.soak(reason="It waits through many failovers. The other tests of its file try each rule once.")
def test_two_machines_never_have_the_address(tmp_path):
    rng = random.Random(seeds.draw())
    faults = rng.sample(FAULTS, len(FAULTS)) * scaled(1)
    with contextlib.closing(Lan(tmp_path, 3)) as lan, lan.never_two():
        lan.start()
        for fault in faults:
            holder = lan.await_service()
            other = rng.choice([m for m in lan.machines if m is not holder])
            began = time.monotonic()
            for step in fault.split():
                take_step(lan, step, holder, other)
            if fault.endswith("keeper"):
                wait_until("the addresses expire", lambda: lan.owners(V4) == lan.owners(V6) == [])
            else:
                lan.await_service(but=None if fault == "pause" else holder)
            print(f"{fault}: {time.monotonic() - began:.2f} s", flush=True)
            mend(lan, fault, holder)
            lan.await_voters()
            lan.await_service()


def test_an_election_and_a_new_keeper_leave_the_address_alone(tmp_path):
    with contextlib.closing(Lan(tmp_path, 3)) as lan:
        lan.start()
        holder = lan.await_service()
        leader = next(m for m in lan.machines if m is not holder)
        wait_until("the holder has had its turn to lead",
                   lambda: "leader" in holder.dust("sql", "SELECT dust_role()", holder.data).stdout)
        assert leader.dust("transfer", leader.ip, leader.data).returncode == 0
        leader.signal("run", SIGKILL)
        holder.signal("address", SIGKILL)
        holder.start_keeper()

        def has_committed():
            assert holder.has(V4) and holder.has(V6)
            return holder.dust("sql", "CREATE TABLE IF NOT EXISTS t(x)", f"{holder.data}/a.db").returncode == 0

        wait_until("there is a new leader", has_committed)
        assert holder.has(V4) and holder.has(V6) and not holder.said("gave up")


@pytest.mark.parametrize("lan", [3], indirect=True)
def test_a_transfer_waits_for_the_address_of_a_killed_keeper(lan):
    first, second, _ = lan.machines
    lan.start()
    with lan.never_two():
        first.signal("address", SIGKILL)
        assert first.dust("transfer", second.ip, first.data, "--lock", "app").returncode == 0
        assert lan.await_service(but=first) is second
        assert lan.owners(V4) == lan.owners(V6) == ["m2"]


def test_a_lender_cannot_lengthen_the_lifetime_or_take_an_own_address(lan):
    [machine] = lan.machines
    state = Path(machine.data, ".member-dust")
    lan.start()
    [path] = state.glob("*exec.socket")
    machine.signal("run", SIGKILL)
    wait_until("the addresses are gone", lambda: machine.said("gave up") == 2)
    machine.namespace.ip(f"address add {V6}/128 dev eth0 nodad")
    path.unlink()
    with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as lender, contextlib.chdir(state):
        lender.bind(path.name)
        lender.listen()
        with lender.accept()[0] as keeper:
            keeper.send(struct.pack("QQ", 2**64 - 1, 2**64 - 1))
            wait_until("both are decided", lambda: machine.has(V4) and machine.said("own address"))
            machine.signal("address", SIGSTOP)
            wait_until("the kernel removes it", lambda: not machine.has(V4))
    machine.signal("address", SIGTERM)
    machine.signal("address", SIGCONT)
    assert machine.processes["address"].wait(60 * SLOW) == 0
    assert "forever" in next(line for line in addresses(machine).splitlines() if V6 in line)


def test_it_waits_for_the_route_and_the_program_starts_without_the_address(lan):
    [machine] = lan.machines
    machine.namespace.ip("route del fd89::/64 dev eth0")
    machine.start_keeper()
    machine.start_run()
    wait_until("it warns", lambda: machine.said(f"starting the program without the address {V6}"))
    assert machine.said("not attached to its network now")
    wait_until("the program has failed to bind", lambda: machine.said("Traceback"))
    machine.namespace.ip("route add fd89::/64 dev eth0")
    lan.await_service()


def test_a_job_that_inherits_the_lock_waits_for_the_address(lan):
    [machine] = lan.machines
    lan.start()
    machine.signal("address", SIGKILL)
    machine.signal("run", SIGKILL)
    assert machine.dust("exec", machine.data, "--", "true").returncode == 0
    assert lan.owners(V4) == lan.owners(V6) == []


def test_the_address_is_announced_when_the_link_returns(lan):
    [machine] = lan.machines
    lan.start()
    lan.switch.ip(f"link set {machine.link} down")
    wait_until("the link is down", lambda: "DOWN" in subprocess.check_output(
        [*machine.namespace.enter, "ip", "link", "show", "eth0"], text=True))
    with open(f"/proc/{machine.processes['address'].pid}/status") as status:
        def looks():
            status.seek(0)
            return int(status.read().split("\nvoluntary_ctxt_switches:")[1].split()[0])

        before = looks()
        wait_until("the keeper has seen that", lambda: looks() > before + 5)

    # Only an announcement replaces these entries, because the client does not ask for an hour.
    lan.client.namespace.ip(*(f"ntable change name {table} dev eth0 base_reachable 7200000"
                              for table in ("arp_cache", "ndisc_cache")),
                            *(f"neigh replace {ip} lladdr 02:00:00:00:00:01 dev eth0 nud reachable" for ip in (V4, V6)))
    lan.switch.ip(f"link set {machine.link} up")
    lan.await_service()
