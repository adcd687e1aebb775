"""The console's view of the change feed, in headless Chromium."""
import json
import os
from pathlib import Path
from urllib.parse import quote

from api import Server
from cluster import wait_until

MARKUP = "<script>window.ran=1</script><img src=x onerror=window.ran=1>"
COUNT_TO = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT %d) "


def following(page, box, *flags, login=None):
    server = Server(box, flags=["--changes", *flags], login=login).up()
    page.open(server, "changes", login=login)
    page.wait_for("#changes-note", "Live")
    return server


def commit_each(server, *statements):
    for sql in statements:
        server.execute(sql)


def shown(page):
    """The table, the change, the key and the values of each row."""
    return [row[2:] for row in page.cells("#changes tr")]


def test_changes_appear_newest_first_with_their_exact_values(page, box):
    server = following(page, box)
    commit_each(server, 'CREATE TABLE t(id INTEGER PRIMARY KEY, "$integer", base64)',
                "INSERT INTO t VALUES(9223372036854775807, 1.0, x'00ff')",
                """UPDATE t SET "$integer" = '"12\\'""", "UPDATE t SET base64 = NULL", "DELETE FROM t",
                f"""CREATE TABLE "{MARKUP}" AS SELECT '{MARKUP}' AS "{MARKUP}" """)
    page.wait_for("#changes", MARKUP)
    key = "id 9223372036854775807"
    assert shown(page)[0] == [MARKUP, "insert", "rowid 1", f"{MARKUP} {MARKUP}"]
    assert shown(page)[2:] == [
        ["t", "delete", key, key + '$integer "12\\base64 NULL'],
        ["t", "update", key, "base64 blob, 2 B → NULL"],
        ["t", "update", key, '$integer 1.0 → "12\\'],
        ["t", "insert", key, key + "$integer 1.0base64 blob, 2 B"],
        ["t", "create table", "", 'CREATE TABLE t(id INTEGER PRIMARY KEY, "$integer", base64)']]
    assert page.script("return [window.ran, document.querySelector('#changes img')]") == [None, None]
    for width in [375, 900, 1200]:
        page.resize(width, 700)
        assert page.script("return [document.documentElement, ...document.querySelectorAll('.card')]"
                           ".filter(e => e.scrollWidth > e.clientWidth).map(e => e.id)") == [], width


def test_the_list_is_bounded_and_can_be_paused_and_filtered(page, box):
    server = following(page, box)
    server.execute("CREATE TABLE rare AS SELECT 'early' AS a", "CREATE TABLE t(a)",
                   COUNT_TO % 20000 + "INSERT INTO t SELECT i FROM n")
    page.wait_for("#changes tr:first-child", "a 20000")
    assert [row[3] for row in shown(page)] == ["a %d" % i for i in range(20000, 19800, -1)]
    assert page.texts("#changes-left-out") == ["Older changes are left out. dust changes lists them all."]

    page.press("Pause")
    commit_each(server, "INSERT INTO t VALUES(hex(zeroblob(2000000)))", "INSERT INTO t VALUES('late')")
    page.wait_for("#changes-note", "Paused, 2 new events")
    assert shown(page)[0][3] == "a 20000"
    page.press("Resume")
    assert [row[1] for row in shown(page)[:3]] == ["insert", "too large", "insert"]

    page.find("#changes-filter").send_keys("rare")
    wait_until("it shows that table", lambda: [row[:2] for row in shown(page)] == [["rare", "insert"],
                                                                                   ["rare", "create table"]])
    assert page.texts("#changes-left-out") == []


def test_it_catches_up_after_another_view_and_after_a_restart(page, box):
    server = following(page, box)
    page.go("SQL")
    wait_until("the stream is closed", lambda: "\ndust_http_change_streams 0\n" in server.get("/metrics").text)
    page.run("CREATE TABLE t(a)")
    page.go("Changes")
    page.wait_for("#changes", "CREATE TABLE t(a)")

    server.kill9()
    page.wait_for("#changes-error", "cannot be followed")
    server.restart().up().execute("INSERT INTO t VALUES(1)")
    page.wait_for("#changes", "insert")
    assert [row[1] for row in shown(page)] == ["insert", "create table"] and page.texts("#changes-error") == []


def test_it_says_when_changes_are_missing(page, box):
    server = following(page, box, "--changes-keep", "1M")
    page.go("SQL")
    commit_each(server, "CREATE TABLE t(a)", *["INSERT INTO t VALUES(hex(zeroblob(50000)))"] * 40)

    def is_trimmed():
        connection = server.connect()
        connection.request("GET", "/changes?after=5")
        with connection.getresponse() as response:
            return response.status == 410
    wait_until("the feed has removed its first events", is_trimmed)
    page.go("Changes")
    page.wait_for("#changes-gap", "Some changes are not shown")
    page.wait_for("#changes-note", "Live")
    server.execute("INSERT INTO t VALUES('later')")
    page.wait_for("#changes", "later")


def test_it_says_how_to_switch_the_feed_on(page, server):
    page.open(server, "changes")
    page.wait_for("#changes-error", "add --changes")
    assert page.texts("#changes-card") == []
    assert server.stop() == 0
    server.argv.append("--changes")
    server.restart().up()
    page.wait_for("#changes-note", "Live")


def test_it_uses_the_consoles_login(page, box):
    Path(box.path("users.json")).write_text(json.dumps([
        {"username": "ann", "password": "secret", "perms": ["all"]},
        {"username": "bob", "password": "secret", "perms": ["ui", "status"]}]))
    server = following(page, box, "--auth", box.path("users.json"), login="ann:secret")
    server.execute("CREATE TABLE t(a)")
    page.wait_for("#changes", "CREATE TABLE t(a)")

    page.visit("http://bob:secret@localhost:%d/console/#/changes" % server.port)  # each host has its own login
    page.wait_for("#changes-error", "“query” permission")
    page.requests()
    assert not any("/changes?" in url for url in page.wait_for_polls(3))


def test_it_follows_the_chosen_database(page, box):
    os.mkdir(box.path("data"))
    server = Server(box, flags=["--changes"], path=box.path("data") + "/").up()
    names = ["a.db", "shop/b #.db"]
    for name in names:
        assert server.request("PUT", "/%s/db" % quote(name)).status == 201
    page.visit("%s/console/?database=%s#/changes" % (server.url, quote(names[1])))
    page.wait_for("#changes-note", "Live")
    for i, name in enumerate(names):
        assert server.post("/%s/db/execute" % quote(name), ["CREATE TABLE t%d(a)" % i]).results == [{}]
    page.wait_for("#changes", "CREATE TABLE t1")
    assert [row[0] for row in shown(page)] == ["t1"]
