"""A member that waits to join its cluster answers rqlite's probes, and refuses the rest."""
import json
from pathlib import Path

from api import Server
from cluster import wait_until


def test_probes_are_answered_before_the_member_has_joined(box):
    users = Path(box.path("users.json"))
    users.write_text(json.dumps([{"username": "ann", "password": "secret", "perms": ["all"]}]))
    first = Server(box, "a").up()
    assert first.stop() == 0
    waiting = Server(box, "b", flags=["--auth", users], join=first, login="ann:secret")

    def listens():
        try:
            return waiting.get("/ping").status == 200
        except ConnectionError:
            return False
    wait_until("b listens", listens)

    alive, ready = waiting.get("/readyz?noleader"), waiting.get("/readyz")
    assert (alive.status, alive.text) == (200, "[+]node ok")
    assert ready.status == 503 and "waiting to join" in ready.text
    assert waiting.get("/status").json["store"] == {"leader": {"addr": "", "node_id": ""}, "open": False,
                                                    "ready": False}
    for path in "/status?key=dust", "/nodes", "/db/query?q=SELECT+1":
        assert waiting.get(path).status == 503
    for path in "/status", "/readyz?noleader":
        assert waiting.get(path, login="ann:wrong").status == 401
        assert waiting.get(path, headers={"Origin": "http://elsewhere.example"}).status == 403

    first.restart()
    wait_until("b is ready", lambda: waiting.get("/readyz").status == 200, 60)
    assert waiting.get("/status?key=store.open").json is True
