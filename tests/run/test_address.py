"""`dust address` and `dust run --address`: an address that follows the application."""
import contextlib
import signal

import pytest

from address_lan import BOUND, FLAGS, V4, V6, WITH_PKTINFO, Lan
from cluster import SLOW, wait_until


@pytest.fixture
def lan(tmp_path):
    with contextlib.closing(Lan(tmp_path, 1)) as made:
        yield made


def test_the_address_is_there_from_before_the_start_until_the_end(lan):
    [machine] = lan.machines
    lan.start()
    assert not machine.said("Traceback")
    for ip, own, client in (V4, machine.ip, lan.client.ip), (V6, machine.ip6, lan.client.ip6):
        assert [lan.client.ask(ip, port, seconds=30) for port in (BOUND, WITH_PKTINFO)] == ["m1", "m1"]
        with machine.udp(ip) as outgoing:
            outgoing.connect((client, 9))
            assert outgoing.getsockname()[0] == own

    (lan.folder / "drain").touch()
    machine.signal("run", signal.SIGTERM)
    wait_until("the program drains", lambda: machine.said("draining"))
    lan.await_service()
    assert not machine.said("gave up")
    (lan.folder / "drain").unlink()
    machine.processes["run"].wait(60 * SLOW)
    assert lan.owners(V4) == lan.owners(V6) == []


def test_bad_values_are_refused(lan):
    [machine] = lan.machines
    for value, reason in {
            "10.89.0.50/24": "leave out the prefix length", "db.example": "not an IP address", "::1": "loopback",
            "127.0.0.2": "loopback", "224.0.0.1": "multicast", "ff02::1": "multicast", "fe80::1": "link-local",
            "0.0.0.0": "reserved", "10.89.0.0": "the network itself", "10.89.0.255": "broadcast",
            machine.ip: "own address", machine.ip6: "own address"}.items():
        result = machine.dust("address", machine.data, "--address", value)
        assert result.returncode == 2 and reason in result.stderr, (value, result.stderr)
    assert "--address IP" in machine.dust("address", machine.data).stderr
    assert "--data DIR too" in machine.dust("run", *FLAGS, "--", "true").stderr
    for capability in "net_admin", "net_raw":
        result = machine.dust("address", machine.data, *FLAGS, prefix=["setpriv", f"--bounding-set=-{capability}"])
        assert result.returncode == 1 and "Run it as root" in result.stderr


def test_the_file_of_flags_gives_the_directory_and_the_address(lan):
    [machine] = lan.machines
    flags = lan.folder / "app.flags"
    flags.write_text(f"--data {machine.data}\n--bind {machine.ip}:4001\n--address {V4}\n--address {machine.ip6}\n")
    assert f"{machine.ip6} is this machine's own" in machine.dust("address", "--config", str(flags)).stderr


def test_the_doctor_names_a_machine_that_lacks_the_address(lan):
    [machine] = lan.machines
    lan.start()
    assert "lacks the address" not in machine.dust("doctor", machine.data).stdout
    machine.signal("address", signal.SIGTERM)
    problem = f"lacks the address {V4}"
    wait_until("it is critical", lambda: problem in machine.dust("doctor", machine.data).stdout, 60, 0.3)
