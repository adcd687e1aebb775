"""A reverse proxy that ends TLS, and maps a path prefix to a server's root."""
import enum
import http.server
import ssl
import subprocess
import threading

PREFIX = "/tools/dust"


class Answer(enum.Enum):
    """How the proxy spoils the member's answer."""
    CUT = "the connection ends in the middle of the body"
    CUT_DOWNLOAD = "the same, but not for the requests of the page's scripts"
    NONE_ONCE = "the next connection ends without an answer"


def certificate(box, name):
    cert, key = box.path(name + ".crt"), box.path(name + ".key")
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                    "-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1", "-days", "90", "-out", cert,
                    "-keyout", key], check=True, capture_output=True)
    return cert, key


class Forwarder(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def forward(self):
        proxy = self.server
        if not self.path.startswith(PREFIX + "/") or self.path.endswith(proxy.blocked):
            self.send_error(404)
            return
        headers = {name: value for name, value in self.headers.items() if name != "Host" or proxy.passes_host}
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        path = self.path[len(PREFIX):]
        if proxy.before_write and path.startswith("/db/request"):
            path = proxy.before_write(path)
        try:
            response = proxy.target.request(self.command, path, body, headers, login="")
        except OSError:
            self.send_error(502)
            return
        answer = proxy.answer if path.startswith("/db/") else None
        if answer is Answer.CUT_DOWNLOAD:
            answer = None if "X-Requested-With" in self.headers else Answer.CUT
        self.close_connection = answer is not None
        if answer is Answer.NONE_ONCE:
            proxy.answer = None
        elif isinstance(answer, int):
            self.send_error(answer)
        else:
            self.pass_on(response, len(response.body) // 2 if answer is Answer.CUT else None)

    def pass_on(self, response, size):
        self.send_response(response.status)
        for name, value in response.headers.items():
            if name not in ("Transfer-Encoding", "Content-Length", "Connection"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(response.body)))
        self.end_headers()
        self.wfile.write(response.body[:size])

    do_GET = do_POST = forward

    def log_message(self, *_):
        pass


class Proxy(http.server.ThreadingHTTPServer):
    """Set `target` to a Server. Paths that end in one of `blocked` get 404.

    `before_write` gets the path of each /db/request, and returns the one to use. `answer`, a status or an Answer,
    replaces what the member has answered under /db/.
    """

    def __init__(self, box):
        super().__init__(("127.0.0.1", 0), Forwarder)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(*certificate(box, "proxy"))
        self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        self.url = "https://localhost:%d%s" % (self.server_port, PREFIX)  # another name than the server's
        self.target, self.passes_host, self.blocked = None, True, ()
        self.before_write = self.answer = None
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
