"""Opens and makes the messages between members that have the tests' own key. raft/net/channel.c has the format."""
import ctypes
import ctypes.util
import functools
from pathlib import Path

from cluster import USER_KEY

MESSAGE, HELLO, WELCOME = 1, 2, 3
AT_KIND, AT_NONCE, AT_CIPHER = 4, 8, 32
SESSION_BYTES = TAG_BYTES = 16


@functools.cache
def _sodium() -> ctypes.CDLL:
    library = ctypes.CDLL(ctypes.util.find_library("sodium"))
    assert library.sodium_init() >= 0
    return library


@functools.cache
def _key() -> bytes:
    secret = bytes.fromhex(Path(USER_KEY).read_text().rpartition(":")[2])
    key = ctypes.create_string_buffer(len(secret))
    _sodium().crypto_kdf_derive_from_key(key, ctypes.c_size_t(len(key)), ctypes.c_uint64(1), b"dustpeer", secret)
    return key.raw


def unseal(message: bytes) -> bytes:
    """What is encrypted in a message."""
    cipher = message[AT_CIPHER:]
    plain = ctypes.create_string_buffer(len(cipher) - TAG_BYTES)
    assert _sodium().crypto_aead_xchacha20poly1305_ietf_decrypt(
        plain, None, None, cipher, ctypes.c_uint64(len(cipher)), message, ctypes.c_uint64(AT_NONCE),
        message[AT_NONCE:AT_CIPHER], _key()) == 0
    return plain.raw


def seal(head: bytes, plain: bytes) -> bytes:
    """A message with the kind, session and counter of `head`, which may be another message."""
    cipher = ctypes.create_string_buffer(len(plain) + TAG_BYTES)
    _sodium().crypto_aead_xchacha20poly1305_ietf_encrypt(
        cipher, None, plain, ctypes.c_uint64(len(plain)), head, ctypes.c_uint64(AT_NONCE), None,
        head[AT_NONCE:AT_CIPHER], _key())
    return head[:AT_CIPHER] + cipher.raw
