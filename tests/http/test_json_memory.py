"""A JSON body of any shape takes at most 30 times its size in memory."""
import os

import pytest

from api import Server

BODY_BYTES = 900000
SELECT = '[["SELECT 1",'
HQT = '{"request":{"transaction":false,"statements":[{"sql":"SELECT 1","parameters":['

# What comes first, what is repeated, what comes last, and the status. %x counts the repetitions.
SHAPES = {
    "objects as statements": ("[", "{}", "]", 400),
    "arrays as statements": ("[", "[]", "]", 400),
    "nested arrays": ("[", "[" * 15 + "]" * 15, "]", 400),
    "nested objects": ("[", '{"":' * 15 + "0" + "}" * 15, "]", 400),
    "cut short": ("[", "{}", "", 400),
    "empty statements": ("[", '""', "]", 200),
    "empty objects": (SELECT, "{}", "]]", 200),
    "empty arrays": (SELECT, "[]", "]]", 200),
    "empty strings": (SELECT, '""', "]]", 200),
    "digits": (SELECT, "1", "]]", 200),
    "bytes": (SELECT + "[", "1", "]]]", 200),
    "small objects": (SELECT, '{"a":1}', "]]", 200),
    "many keys": (SELECT + "{", '"%x":1', "}]]", 200),
    "one key many times": (SELECT + "{", '"":1', "}]]", 200),
    "hqt's parameters": (HQT, '{"Real":1}', "]}]}}", 200),
}


def body_of(shape):
    first, part, last, _ = SHAPES[shape]
    n = BODY_BYTES // (len(part) + 1)
    return first + ",".join(part.replace("%x", "%x" % i) for i in range(n)) + last


@pytest.mark.parametrize("shape", SHAPES)
def test_shape(box, shape):
    server, body = Server(box).up(), body_of(shape)
    server.execute("CREATE TABLE t(x)")
    routes = ["/db/query", "/db/execute", "/db/request", "/db/execute?queue&wait"]
    if "hqt" in shape:
        routes = ["/db/execute"]
    for route in routes:
        with open("/proc/%d/clear_refs" % server.pid, "w") as f:
            f.write("5")  # the peak starts again from the present size
        before_kb = server.rss_kb(peak=True)
        response = server.post(route, body)
        assert response.status == SHAPES[shape][3], (route, response.text)
        times = (server.rss_kb(peak=True) - before_kb) * 1024 / len(body)
        print("%.1f times: %s, %s" % (times, shape, route))
        assert times <= 30 or os.environ.get("DUST_PRELOAD"), route  # a sanitizer keeps what is freed
