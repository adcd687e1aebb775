"""A load balancer without sticky sessions: each request goes to the next member, even within one connection."""
import http.server
import itertools
import threading

OF_ONE_CONNECTION = {"connection", "content-length", "transfer-encoding"}


class Forwarder(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def forward(self):
        path = self.requestline.split()[1]  # self.path has lost repeated slashes at its start
        headers = {name: value for name, value in self.headers.items() if name.lower() not in OF_ONE_CONNECTION}
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        response = self.server.next_member().request(self.command, path, body, headers, login="")
        self.server.exchanges.append(f"{self.command} {path} {body[:1000]}\n  {response.status} {response.body[:1000]}")
        self.send_response_only(response.status)
        for name, value in response.headers.items():
            if name.lower() not in OF_ONE_CONNECTION:
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(response.body)))
        self.end_headers()
        self.wfile.write(response.body)

    do_GET = do_POST = forward


class RoundRobin(http.server.ThreadingHTTPServer):
    """`members` are Servers. `exchanges` has the beginning of each request and its response."""

    request_queue_size = 128

    def __init__(self, members):
        super().__init__(("127.0.0.1", 0), Forwarder)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.exchanges = []
        self.turns, self.lock = itertools.cycle(members), threading.Lock()
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def next_member(self):
        with self.lock:
            return next(self.turns)

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
