"""Just enough of S3, in memory, for the failures that a real server cannot be asked for."""
import base64
import hashlib
import hmac
import http.server
import threading
import urllib.parse
from xml.sax.saxutils import escape

from cluster import SLOW, Late

PAGE = 7  # keys in a listing
TOKEN = "1/+&= "  # begins a continuation token, which therefore has to be encoded


def signer_of(request, body, secret_of):
    """The access key id of a request, and whether its signature is right. secret_of(id) may return None."""
    fields = dict(part.strip().split("=", 1) for part in request.headers["Authorization"].split(" ", 1)[1].split(","))
    access_key, scope = fields["Credential"].split("/", 1)
    names = fields["SignedHeaders"].split(";")
    url = urllib.parse.urlsplit(request.path)
    pairs = urllib.parse.parse_qsl(url.query, keep_blank_values=True)
    canonical = [request.command, urllib.parse.quote(urllib.parse.unquote(url.path)),
                 urllib.parse.urlencode(sorted(pairs), quote_via=urllib.parse.quote),
                 *(f"{name}:{request.headers[name]}" for name in sorted(names)), "", ";".join(sorted(names)),
                 hashlib.sha256(body).hexdigest()]
    key = f"AWS4{secret_of(access_key)}".encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    text = ["AWS4-HMAC-SHA256", request.headers["x-amz-date"], scope,
            hashlib.sha256("\n".join(canonical).encode()).hexdigest()]
    needed = {name.lower() for name in request.headers if name.lower().startswith("x-amz-")} | {"host"}
    is_right = hmac.digest(key, "\n".join(text).encode(), "sha256").hex() == fields["Signature"]
    return access_key, is_right and needed <= set(names)


class QuietHandler(http.server.BaseHTTPRequestHandler):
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
        """A code in bytes is the whole body."""
        self.reply(status, code if isinstance(code, bytes) else
                   f"<Error><Code>{code}</Code><Message>As the test asks.</Message></Error>".encode())


class LoopbackServer(http.server.ThreadingHTTPServer):
    def __init__(self, handler):
        super().__init__(("127.0.0.1", 0), handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def handle_error(self, request, client_address):
        pass  # clients are killed in mid-request

    def __exit__(self, *args):
        self.shutdown()
        self.server_close()


class Handler(QuietHandler):
    def refusal(self, body):
        accounts, checksum = self.server.accounts, self.headers["Content-MD5"]
        if checksum is not None and base64.b64decode(checksum) != hashlib.md5(body).digest():
            return 400, "BadDigest"
        if accounts is None:
            return None
        access_key, is_right = signer_of(self, body, lambda name: accounts.get(name, [None])[0])
        self.server.signers.append(access_key)
        if access_key not in accounts:
            return self.server.unknown_key
        if not is_right:
            return 403, "SignatureDoesNotMatch"
        return (400, "InvalidToken") if self.headers["x-amz-security-token"] != accounts[access_key][1] else None

    def serve(self):
        s3, url = self.server, urllib.parse.urlsplit(self.path)
        bucket_is_in_host = ".localhost" in self.headers["Host"]
        key = urllib.parse.unquote(url.path).split("/", 1 if bucket_is_in_host else 2)[-1]
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        s3.requests.append((self.command, key, self.headers))
        query = dict(urllib.parse.parse_qsl(url.query))
        fault = self.refusal(body) or s3.fault(self.command, key)
        if "list-type" in query:
            s3.before_listing(query)
        if isinstance(fault, tuple):
            return self.error(*fault)
        with s3.lock:
            status, answer = self.carry_out(key, body, query)
        if callable(fault):
            fault()
        if fault == "lose the reply":
            self.close_connection = True
        elif status >= 400:
            self.error(status, answer)
        elif fault == "cut unnoticed":  # as by a proxy that sets the length itself
            self.reply(status, answer[:len(answer) // 3])
        elif fault == "cut":
            self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(answer) + 1, answer[:-1]))
            self.close_connection = True
        else:
            self.reply(status, answer)

    def carry_out(self, key, body, query):
        objects = self.server.objects
        if self.command == "PUT":
            if "If-None-Match" in self.headers and self.server.conditions == "refused":
                return self.server.refusal_of_conditions
            if "If-None-Match" in self.headers and self.server.conditions == "honoured" and key in objects:
                return 412, "PreconditionFailed"
            objects[key] = body
            return 200, b""
        if self.command == "DELETE":
            objects.pop(key, None)
            return 204, b""
        if isinstance(objects.get(key), Cold):
            return 403, "InvalidObjectState"
        if key:
            return (200, objects[key]) if key in objects else (404, "NoSuchKey")
        return 200, listing(*self.server.page(query), objects)

    do_GET = do_PUT = do_DELETE = serve


class Cold(bytes):
    """An object that a lifecycle rule has moved to cold storage."""
    listed_as = "GLACIER"


class Tiered(Cold):
    """One in an archive tier of Intelligent-Tiering, which its listing does not show."""
    listed_as = "INTELLIGENT_TIERING"


def listing(keys, is_truncated, token, objects=()):
    sizes = {key: f"<Size>{len(objects[key])}</Size>" for key in keys if key in objects}
    for key in sizes:
        sizes[key] += f"<StorageClass>{getattr(objects[key], 'listed_as', 'STANDARD')}</StorageClass>"
    folders = [key for key in keys if key.endswith("/")]
    contents = "".join(f"<Contents><Key>{escape(key)}</Key>{sizes.get(key, '')}</Contents>"
                       for key in keys if key not in folders)
    contents += "".join(f"<CommonPrefixes><Prefix>{escape(key)}</Prefix></CommonPrefixes>" for key in folders)
    more = f"<NextContinuationToken>{escape(token)}</NextContinuationToken>" if token else ""
    return (f"<ListBucketResult><IsTruncated>{str(is_truncated).lower()}</IsTruncated>{more}{contents}"
            "</ListBucketResult>").encode()


class HeldRequest:
    def __init__(self, s3, part, method):
        self.s3, self.part, self.method, self.key = s3, part, method, None
        self.first, self.arrived = threading.Lock(), threading.Event()
        self.may_go_on, self.goes_on = threading.Event(), threading.Event()

    def fault(self, method, key):
        if method == self.method and self.part in key and self.first.acquire(blocking=False):
            self.key = key
            self.arrived.set()
            self.may_go_on.wait(600 * SLOW)
            return self.goes_on.set

    def wait(self):
        if not self.arrived.wait(120 * SLOW):
            raise Late(f"no {self.method} of {self.part}")

    def release(self):
        """Returns when the server has carried it out."""
        self.first.acquire(blocking=False)
        self.may_go_on.set()
        assert not self.arrived.is_set() or self.goes_on.wait(60 * SLOW)


class FakeS3(LoopbackServer):
    """`fault(method, key)` may block, or return (status, code) or "lose the reply", "cut", "cut unnoticed" or a
    function to call afterwards. `before_listing(query)` may block too.

    `conditions` says what becomes of If-None-Match: "honoured", "ignored" or "refused". `markers` are the
    keys of deleted objects that take up room in a listing, as in a bucket with versions. If `accounts` is set, to
    {id: (secret, token)}, signatures are checked."""

    def __init__(self):
        self.objects, self.requests, self.lock = {}, [], threading.Lock()
        self.conditions, self.tls, self.markers = "honoured", None, set()
        self.accounts, self.signers, self.unknown_key = None, [], (403, "InvalidAccessKeyId")
        self.refusal_of_conditions = 501, "NotImplemented"
        self.heal()
        super().__init__(Handler)
        self.env = {"AWS_ENDPOINT_URL": self.url, "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}

    def page(self, query):
        """The keys, whether more follow, and the token for those."""
        after = query.get("continuation-token", "").removeprefix(TOKEN) or query.get("start-after", "")
        prefix = query["prefix"]
        keys = sorted(k for k in self.markers.union(self.objects) if k.startswith(prefix) and k > after)
        if "delimiter" in query:
            names = {prefix + "".join(k.removeprefix(prefix).partition("/")[:2]) for k in keys if k in self.objects}
            keys = sorted(names - {after})
            return keys[:PAGE], len(keys) > PAGE, len(keys) > PAGE and TOKEN + keys[PAGE - 1]
        is_truncated = len(keys) > PAGE
        return [k for k in keys[:PAGE] if k in self.objects], is_truncated, is_truncated and TOKEN + keys[PAGE - 1]

    def get_request(self):
        connection, peer = super().get_request()
        return self.tls.wrap_socket(connection, server_side=True) if self.tls else connection, peer

    def heal(self):
        self.fault = lambda method, key: None
        self.before_listing = lambda query: None

    def hold(self, part, method="PUT"):
        """Holds up the next such request."""
        held = HeldRequest(self, part, method)
        self.fault = held.fault
        return held

    def keys(self, part):
        with self.lock:
            return sorted(key for key in self.objects if part in key)
