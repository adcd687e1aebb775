"""Just enough of S3, in memory and without signatures, for the failures that a real server cannot be asked for."""
import http.server
import threading
import urllib.parse
from xml.sax.saxutils import escape

PAGE = 7  # keys in a listing


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def log_message(self, *args):
        pass

    def reply(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def error(self, status, code):
        self.reply(status, f"<Error><Code>{code}</Code><Message>As the test asks.</Message></Error>".encode())

    def serve(self):
        s3, url = self.server, urllib.parse.urlsplit(self.path)
        key = urllib.parse.unquote(url.path).split("/", 2)[2]
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        s3.requests.append((self.command, key, self.headers))
        fault = s3.fault(self.command, key)
        if isinstance(fault, tuple):
            return self.error(*fault)
        with s3.lock:
            status, answer = self.carry_out(key, body, dict(urllib.parse.parse_qsl(url.query)))
        if fault == "lose the reply":
            self.close_connection = True
        elif status >= 400:
            self.error(status, answer)
        else:
            self.reply(status, answer)

    def carry_out(self, key, body, query):
        objects = self.server.objects
        if self.command == "PUT":
            if "If-None-Match" in self.headers and self.server.conditions == "refused":
                return 501, "NotImplemented"
            if "If-None-Match" in self.headers and self.server.conditions == "honoured" and key in objects:
                return 412, "PreconditionFailed"
            objects[key] = body
            return 200, b""
        if self.command == "DELETE":
            objects.pop(key, None)
            return 204, b""
        if key:
            return (200, objects[key]) if key in objects else (404, "NoSuchKey")
        keys = sorted(k for k in objects if k.startswith(query["prefix"]) and k > query.get("start-after", ""))
        contents = "".join(f"<Contents><Key>{escape(k)}</Key></Contents>" for k in keys[:PAGE])
        truncated = "true" if len(keys) > PAGE else "false"
        return 200, f"<ListBucketResult><IsTruncated>{truncated}</IsTruncated>{contents}</ListBucketResult>".encode()

    do_GET = do_PUT = do_DELETE = serve


class FakeS3(http.server.ThreadingHTTPServer):
    """`fault(method, key)` may block, or return (status, code) or "lose the reply". `conditions` says what becomes of
    If-None-Match: "honoured", "ignored" or "refused"."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects, self.requests, self.lock = {}, [], threading.Lock()
        self.conditions, self.tls = "honoured", None
        self.heal()
        self.env = {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.server_port}", "AWS_ACCESS_KEY_ID": "id",
                    "AWS_SECRET_ACCESS_KEY": "secret"}
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def get_request(self):
        connection, peer = super().get_request()
        return self.tls.wrap_socket(connection, server_side=True) if self.tls else connection, peer

    def heal(self):
        self.fault = lambda method, key: None

    def keys(self, part):
        with self.lock:
            return sorted(key for key in self.objects if part in key)

    def handle_error(self, request, client_address):
        pass  # clients are killed in mid-request

    def __exit__(self, *args):
        self.shutdown()
        self.server_close()
