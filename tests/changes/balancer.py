"""A load balancer on loopback: each connection goes to the next member that listens."""
import contextlib
import itertools
import socket
import socketserver
import threading


def pump(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 16):
            target.sendall(data)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class Forwarder(socketserver.BaseRequestHandler):
    def handle(self):
        for member in itertools.islice(self.server.turns, self.server.size):
            with socket.socket() as target:
                if target.connect_ex(("127.0.0.1", member.port)) == 0:
                    threading.Thread(target=pump, args=(self.request, target), daemon=True).start()
                    pump(target, self.request)
                    return


class Balancer(socketserver.ThreadingTCPServer):
    daemon_threads = True

    def __init__(self, members):
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.turns, self.size = itertools.cycle(members), len(members)
        self.url = "http://127.0.0.1:%d" % self.server_address[1]
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
