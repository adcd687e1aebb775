"""The clients and the operator's phone in test_operator_systemd.py. It prints a line of JSON for each event.

    operator_client.py ADDRESS...

Every 50 ms it writes to the application at each address, by TCP and by UDP, and asks by ARP who has the first address.
"""
import http.server
import itertools
import json
import socket
import sys
import threading
import time

PORT, ALERT_PORT, PERIOD_S = 7000, 8080, 0.05
printing = threading.Lock()


def tell(**event):
    with printing:
        print(json.dumps({"time": time.monotonic(), **event}), flush=True)


def call(ip, kind, number):
    began = time.monotonic()
    with socket.socket(socket.AF_INET6 if ":" in ip else socket.AF_INET, kind) as s:
        s.settimeout(1)
        try:
            s.connect((ip, PORT))
            s.send(str(number).encode())
            run = s.recv(100).decode()
        except OSError:
            return
    if run:
        tell(event="served", way=f"{kind.name} {ip}", run=run, began=began, number=number)


def keep_calling(ips):
    """A call that hangs does not delay the next."""
    numbers = itertools.count(1)
    while not time.sleep(PERIOD_S):
        for ip, kind in itertools.product(ips, (socket.SOCK_STREAM, socket.SOCK_DGRAM)):
            threading.Thread(target=call, args=(ip, kind, next(numbers)), daemon=True).start()


def keep_asking(ip):
    """The sender's hardware address in a request comes back in its replies, so it numbers the request."""
    s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0806))
    s.bind(("hub", 0))
    s.setsockopt(263, 1, socket.if_nametoindex("hub").to_bytes(4, sys.byteorder) + b"\1\0" + bytes(10))  # promiscuous
    threading.Thread(target=keep_hearing, args=(s, ip), daemon=True).start()
    for number in itertools.count():
        sender = b"\2\0" + number.to_bytes(4, "big") + socket.inet_aton("192.0.2.101")
        s.send(b"\xff" * 6 + s.getsockname()[4] + b"\x08\x06\0\1\x08\0\6\4\0\1" + sender + bytes(6)
               + socket.inet_aton(ip))
        time.sleep(PERIOD_S)


def keep_hearing(s, ip):
    while frame := s.recv(100):
        if frame[20:22] == b"\0\2" and frame[28:32] == socket.inet_aton(ip) and frame[32:34] == b"\2\0":
            tell(event="arp", request=frame[34:38].hex(), machine=frame[22:28].hex())


class Phone(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        tell(event="alert", **json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


if __name__ == "__main__":
    if sys.argv[1:]:
        threading.Thread(target=keep_calling, args=(sys.argv[1:],), daemon=True).start()
        threading.Thread(target=keep_asking, args=(sys.argv[1],), daemon=True).start()
    http.server.HTTPServer(("192.0.2.100", ALERT_PORT), Phone).serve_forever()
