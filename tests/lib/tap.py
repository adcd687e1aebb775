"""A Tap stands in front of a member, which advertises it, and records what is sent there: for each connection, all bytes."""
import socket
import struct
import threading
import time

import sealing
from cluster import free_port


class Tap:
    """rate: bytes a second that each connection passes on; None: all. While `through` is cleared, nothing gets to the member.
    port: where it listens; None: on a free one. loses: says of a decrypted message whether it is to be lost."""

    def __init__(self, target, rate=None, port=None, loses=None):
        self.loses = loses
        self.target = target
        self.rate = rate
        self.port = port or free_port()
        self.address = "127.0.0.1:%d" % self.port
        self.recorded = []
        self.through = threading.Event()
        self.through.set()
        self.server = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        while True:
            try:
                near, _ = self.server.accept()
            except OSError:
                return
            try:
                far = socket.create_connection(("127.0.0.1", self.target))
            except OSError:
                near.close()
                continue
            tape = bytearray()
            self.recorded.append(tape)
            threading.Thread(target=self._pass, args=(near, far, tape), daemon=True).start()
            threading.Thread(target=self._pass, args=(far, near, None), daemon=True).start()

    def _pass(self, a, b, tape):
        passed = 0
        try:
            while True:
                data = a.recv(65536)
                if not data:
                    break
                if tape is not None:
                    self.through.wait()
                    tape += data
                    if self.rate:
                        time.sleep(len(data) / self.rate)
                    if self.loses is not None:
                        data, passed = self._sift(tape, passed)
                b.sendall(data)
        except OSError:
            pass
        for s in (a, b):
            try:
                s.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass

    def _sift(self, tape, passed):
        """What to pass on of the whole messages after the first `passed` bytes, and where those end."""
        out, at = bytes(tape[passed:8]), max(passed, min(len(tape), 8))
        for whole in messages(bytes(8) + tape[at:]):
            at += 8 + len(whole)
            if rest := self._without_lost(whole):
                out += framed(rest)
        return out, at

    def _without_lost(self, whole):
        if whole[sealing.AT_KIND] != sealing.MESSAGE:
            return whole
        plain = sealing.unseal(whole)
        receiver, pieces = plain[:sealing.SESSION_BYTES], unbundle(plain[sealing.SESSION_BYTES:])
        kept = [piece for piece in pieces if not self.loses(piece)]
        if len(kept) == len(pieces):
            return whole
        return kept and sealing.seal(whole, receiver + b"many" + b"".join(struct.pack("<I", len(m)) + m for m in kept))

    def close(self):
        self.through.set()
        self.server.close()


def framed(message):
    return struct.pack(">Q", len(message)) + message


def messages(tape):
    """nanomsg's framing: 8 bytes, then messages with their length in front, big-endian."""
    at, out = 8, []
    while at + 8 <= len(tape):
        n, = struct.unpack_from(">Q", tape, at)
        if at + 8 + n > len(tape):
            break
        out.append(bytes(tape[at + 8:at + 8 + n]))
        at += 8 + n
    return out


def bodies(tape):
    """The decrypted messages, without the greetings."""
    return [sealing.unseal(m)[sealing.SESSION_BYTES:] for m in messages(tape) if m[sealing.AT_KIND] == sealing.MESSAGE]


def unbundle(message):
    """The messages of a bundle (raft/net/bundle.h), or this one."""
    if not message.startswith(b"many"):
        return [message]
    at, out = 4, []
    while at < len(message):
        n, = struct.unpack_from("<I", message, at)
        out.append(message[at + 4:at + 4 + n])
        at += 4 + n
    return out
