"""A stand-in for STS, a container's endpoint and the instance metadata service. A FakeS3 accepts what it issues."""
import datetime
import itertools
import json
import urllib.parse

from fake_s3 import LoopbackServer, QuietHandler, signer_of

ROLES = "/latest/meta-data/iam/security-credentials/"
SESSION = "session-of-the-metadata-service"
SECRET = "hunter2"  # is part of every secret, so that a test can look for it in what dust says


class Handler(QuietHandler):
    def serve(self):
        issuer, body = self.server, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = dict(urllib.parse.parse_qsl(body.decode()), path=self.path,
                       authorization=self.headers["Authorization"])
        issuer.requests.append(request)
        if fault := issuer.fault():
            return self.error(*fault)
        if self.command == "POST":
            return self.assume_role(request, body)
        if self.command == "PUT" and "x-aws-ec2-metadata-token-ttl-seconds" in self.headers:
            return self.reply(200, SESSION.encode())
        if self.path.startswith("/latest/") and self.headers["x-aws-ec2-metadata-token"] != SESSION:
            return self.reply(401)
        if self.path == ROLES:
            return self.reply(200, b"the-role\n")
        keys = issuer.issue()
        if self.path == "/process":
            keys["Version"] = 1
        else:
            keys["Token"] = keys.pop("SessionToken")
        self.reply(200, json.dumps(keys, indent=2).replace("/", "\\/").encode())

    def assume_role(self, request, body):
        accounts = self.server.s3.accounts
        if request["Action"] == "AssumeRole":
            request["signer"], is_right = signer_of(self, body, lambda name: accounts.get(name, [None])[0])
            if not is_right or "/sts/" not in request["authorization"] or \
                    self.headers["x-amz-security-token"] != accounts[request["signer"]][1]:
                return self.error(403, "SignatureDoesNotMatch")
        fields = "".join(f"<{name}>{value}</{name}>" for name, value in self.server.issue().items())
        self.reply(200, f"<Response><Result><Credentials>{fields}</Credentials></Result></Response>".encode())

    do_GET = do_PUT = do_POST = serve


class Issuer(LoopbackServer):
    """`fault()` may block, or return (status, code). `life` is in seconds."""

    def __init__(self, s3):
        self.s3, self.requests, self.issued, self.numbers = s3, [], [], itertools.count(1)
        self.life, self.fault = 3600, lambda: None
        super().__init__(Handler)

    def issue(self):
        name = f"temporary-{next(self.numbers)}"
        secret, token = f"{SECRET}/{name}", f"{SECRET}+{name}" + "t" * 2000
        self.s3.accounts[name] = secret, token
        self.issued.append(name)
        end = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=self.life)
        return {"AccessKeyId": name, "SecretAccessKey": secret, "SessionToken": token, "Expiration": end.isoformat()}
