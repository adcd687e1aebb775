"""Starts the relay (relay.c) that delays the traffic to one member, and measures the round trip that it gives."""
import os
import socket
import statistics
import subprocess
import time


class Relay:
    """Connections to `listen` lead to `target`. Both are addresses on 127.0.0.1."""

    def __init__(self, build: str, listen: str, target: str, rtt_ms: float):
        ports = [address.rpartition(":")[2] for address in (listen, target)]
        command = [os.path.join(build, "tools/dev/benchmark", "bench-relay"), *ports, str(round(rtt_ms * 500))]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.process.stdout is not None
        if self.process.stdout.readline() != "ready\n":
            self.end()
            raise OSError(f"bench-relay cannot listen on {listen}")

    def end(self) -> None:
        self.process.communicate()


def measured_rtt_ms(build: str, rtt_ms: float, samples: int = 15) -> float:
    """The median round trip of one byte through a relay that is set to `rtt_ms`."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_server(("127.0.0.1", 0)) as unused:
            port = unused.getsockname()[1]
        relay = Relay(build, f"127.0.0.1:{port}", f"127.0.0.1:{server.getsockname()[1]}", rtt_ms)
        try:
            with socket.create_connection(("127.0.0.1", port)) as near, server.accept()[0] as far:
                times = []
                for _ in range(samples):
                    begun = time.perf_counter()
                    near.sendall(b"x")
                    far.sendall(far.recv(1))
                    near.recv(1)
                    times.append(time.perf_counter() - begun)
        finally:
            relay.end()
    return statistics.median(times) * 1e3
