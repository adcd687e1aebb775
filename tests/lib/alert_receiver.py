"""A receiver of alerts on loopback, which takes a request as ntfy and Slack do."""
# mypy: allow-untyped-defs, allow-untyped-calls
import json
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from cluster import wait_until

SECRET = "s3cret-topic"


class Request:
    def __init__(self, path, headers, body):
        self.path, self.headers, self.fields = path, headers, json.loads(body)

    def in_ntfy(self, header):
        """ntfy fills a header's template with the fields of the body."""
        assert self.headers["X-Template"] == "yes"
        return re.sub(r"{{\.(\w+)}}", lambda found: str(self.fields[found[1]]), self.headers[header])


class Receiver(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.requests, self.status, self.refused = [], 200, 0
        self.url = f"http://127.0.0.1:{self.server_port}/{SECRET}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def kinds(self):
        return [request.fields["kind"] for request in self.requests]

    def texts(self):
        return [request.fields["text"] for request in self.requests]

    def gets(self, kind):
        wait_until(f"the {kind} arrives", lambda: kind in self.kinds(), 150, 0.2)
        return self.requests[self.kinds().index(kind)].fields


class Handler(BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self):
        request = Request(self.path, self.headers, self.rfile.read(int(self.headers["Content-Length"])))
        status = self.server.status
        if status == 200:
            self.server.requests.append(request)
        else:
            self.server.refused += 1
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass
