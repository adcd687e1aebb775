"""The console, driven in headless Chromium against real members."""
import json
import os
import re
from datetime import datetime, timedelta
from pathlib import Path
from urllib.parse import quote

import pytest

import tool
from api import DUST, Server
from browser import CONTROL, ENTER, LEFT, TAB
from cluster import LIB, Process, plain, wait_until

MARKUP = "<script>window.ran=1</script><img src=x onerror=window.ran=1>"
COUNT_TO = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT %d) "


def members(page):
    """The state and the role of each address."""
    return {re.match(r"[\d.:]+", row[0])[0]: row[1:3] for row in page.cells("#members tr")}


@pytest.mark.long
def test_a_write_and_a_query_through_a_follower(page, servers):
    page.open(servers[1], "sql")
    assert page.run("""
        CREATE TABLE t(a, b); -- a comment; with a semicolon
        CREATE TRIGGER copy AFTER INSERT ON t BEGIN
            UPDATE t SET b = CASE WHEN 1 THEN 'x;' || a END WHERE rowid = new.rowid; SELECT 1;
        END;
        INSERT INTO t(a) VALUES ('it''s;'), (2) /* ; */;;
        SELECT a, b AS "b;" FROM t""") == [["it's;", "x;it's;"], ["2", "x;2"]]
    outcomes = [text.split(" · ")[0] for text in page.texts(".result header .muted")]
    assert outcomes == ["Done", "Done", "2 rows changed", "2 rows"]
    assert servers[2].rows("SELECT count(*) FROM t") == [[2]]

    page.go("Log")
    page.press("More")
    page.wait_for("#log tr:first-child", "INSERT INTO t(a)")
    assert page.cells("#log tr")[0][4] == servers[1].address
    page.go("Schema")
    page.wait_for("#object", "CREATE TRIGGER copy")
    page.go("Overview")
    page.wait_for("#health", "Healthy")
    assert page.errors() == []
    assert {url.split("/")[2] for url in page.requests()} == {servers[1].http}


@pytest.mark.long
def test_the_holder_of_the_write_lock_is_shown(box, page, servers):
    holder = box.worker("holder")
    holder.open(servers[1].path)
    holder.sql("BEGIN IMMEDIATE")
    page.open(servers[1])
    page.wait_for("#members", f"write lock: process {holder.pid}, for ")
    page.open(servers[2])
    marked = servers[1].address + "latest writer"
    wait_until("the other member is marked", lambda: marked in [row[0] for row in page.cells("#members tr")])


def test_the_holder_of_a_named_lock_is_shown(box, page, servers):
    Process(box, [DUST, "run", "--db", servers[1].path, "--lock", "app", "--", "cat"])
    page.open(servers[2])
    marked = servers[1].address + "lock app: held" + "program: running"
    wait_until("its member is marked", lambda: any(row[0].replace("latest writer", "") == marked
                                                   for row in page.cells("#members tr")))
    assert 'dust_lock_held{name="app",holder="%s"} 1' % servers[1].address in servers[1].get("/metrics").text


def test_restarts_and_a_failing_check_are_shown(box, page, servers):
    open(box.path("well"), "w").close()
    run = Process(box, [DUST, "run", "--db", servers[1].path, "--restart", "--health", "test -e well", "--",
                        "sh", "-c", "read line"])
    page.open(servers[1])
    page.wait_for("#members", "sh: running")
    run.p.stdin.write("\n")
    page.wait_for("#members", "sh: running, 1 restart")
    os.remove(box.path("well"))
    page.wait_for("body", "fails its health check")


@pytest.mark.long
def test_failures_of_members_appear(page, servers, tmp_path):
    a, b, c = servers
    page.open(c)
    healthy = {a.address: ["Up", "Leader"], b.address: ["Up", "Voter"], c.address: ["Up", "Voter"]}
    wait_until("three members are up", lambda: members(page) == healthy)
    assert page.texts("#banner") == []
    page.wait_for("#advice", "has an archive")
    assert "`" not in page.texts("#advice")[0]
    wait_until("it knows all starts",
               lambda: len(tool.as_json("sql", "SELECT 1 FROM dust_starts WHERE kind = 'serve'", c.path)) == 3,
               every=0.3)

    a.kill9()
    page.wait_for("#banner", a.address + " is down")
    page.wait_for("#banner", "dust serve " + a.path)
    wait_until("another member leads", lambda: sorted(members(page).values()) ==
               [["Down", "Voter"], ["Up", "Leader"], ["Up", "Voter"]])
    assert members(page)[a.address] == ["Down", "Voter"]
    assert page.texts("#tile-voters") == ["2 of 3"]

    b.kill9()
    page.wait_for("#banner", "The cluster has no leader")
    assert page.chromium.title.startswith("No leader") and "`" not in page.texts("#banner")[0]
    page.press("Download backup")
    page.wait_for("#backup-error", "There is no leader")
    assert plain(page.download(tmp_path, "Download this member’s copy", "*.db"), "PRAGMA integrity_check") == [("ok",)]
    page.go("Log")
    page.wait_for("#log", "configuration")
    page.go("SQL")
    page.find("#level").send_keys("Stale")
    assert page.run("SELECT count(*) FROM sqlite_schema") == [["0"]]

    c.freeze()
    page.wait_for("#banner", "No connection to " + c.http)
    c.kill9()
    for server in servers:
        server.restart()
    page.wait_for("#health", "Healthy")


def test_the_charts_follow_the_commits(page, server):
    server.execute("CREATE TABLE t(a)")
    page.open(server)
    page.wait_for("#chart-rate .reading", "0/s")
    assert page.texts("#chart-latency .line") == []

    def shown():
        server.execute("INSERT INTO t VALUES (1)")
        rate, latency = page.texts(".reading")
        return rate != "0/s" and latency.endswith("s")
    wait_until("a rate and a latency appear", shown)
    assert page.texts("#chart-latency .line") != []


def test_markup_in_data_stays_text(page, server):
    server.execute(f'CREATE TABLE "{MARKUP}"("{MARKUP}")', f"""INSERT INTO "{MARKUP}" VALUES ('{MARKUP}')""")

    def shows_as_text(selector):
        page.wait_for(selector, MARKUP)
        assert page.script("return [window.ran, document.querySelector('main script, main img')]") == [None, None]

    page.open(server, "log")
    shows_as_text("#log")
    page.go("Schema")
    shows_as_text("#objects")
    shows_as_text("#object td")
    page.press("Query table")
    for selector in [".grid th", ".grid td", "#sql-colors", "#history"]:
        shows_as_text(selector)
    page.run(f'SELECT * FROM "missing {MARKUP}"')
    shows_as_text("#results .notice")
    assert page.errors() == []


@pytest.mark.long
def test_values_are_shown_as_they_are_stored(page, server):
    server.execute("CREATE TABLE t(flag boolean, day date, note text)", "INSERT INTO t VALUES (7, 'soon', x'41')")
    page.open(server, "sql")
    assert page.run("SELECT * FROM t") == [["7", "soon", "blob, 1 B x'41'"]]
    assert page.run("SELECT NULL, 'NULL', '', x'', 9007199254740993, -9223372036854775808, 0.1234567890123456, "
                    """'",9007199254740993'""") == [
        ["NULL", "NULL", "empty text", "blob, 0 B x''", "9007199254740993", "-9223372036854775808",
         "0.1234567890123456", '",9007199254740993']]
    assert page.texts(".grid .tag") == ["NULL", "empty text", "blob, 0 B"]
    assert page.run("SELECT 9007199254740993, printf('%.*c', 4000000, char(10))")[0][0] == "9007199254740993"


def test_csv_has_no_formulas(page, server, tmp_path):
    page.open(server, "sql")
    page.run("""SELECT column1 AS "=name", column2 AS 'a,"b' FROM (VALUES ('=1+1', -5), ('+1', -1.5), ('-1', NULL),
        ('@x', ''), ('', -1e999), (char(9) || 'x', x'00ff'),
        (char(13) || 'x', 9007199254740993), (' =1', 'é😀' || char(10) || '"'))""")
    assert page.download(tmp_path).read_bytes().decode().split("\r\n") == [
        '\ufeff"\'=name","a,""b"', '"\'=1+1",-5', '"\'+1",-1.5', '"\'-1",', '"\'@x",""', '"",-1e999',
        '"\'\tx",x\'00ff\'', '"\'\rx",9007199254740993', '"\' =1","é😀\n"""', ""]


def test_a_large_result_is_paged_and_a_huge_one_refused(page, server, tmp_path):
    page.open(server, "sql")
    assert len(page.run(COUNT_TO % 100000 + "SELECT i FROM n")) == 100
    page.press("Next")
    assert page.cells(".grid tbody tr")[0] == ["101", "101"]
    assert page.download(tmp_path).read_bytes().split()[1:] == [b"%d" % i for i in range(1, 100001)]
    assert page.run(COUNT_TO % 40 + "SELECT printf('%.*c', 1000000, 'x') FROM n") == []
    page.wait_for("#results", "Add a LIMIT")


def test_errors_transactions_and_canceling(page, server):
    server.execute("CREATE TABLE t(a UNIQUE)")
    page.open(server, "sql")
    assert page.run("INSERT INTO t VALUES (1); SELEKT; SELECT a FROM t") == [["1"]]
    page.wait_for("#results", "1 of 3 statements failed")
    page.wait_for(".result .notice", 'near "SELEKT": syntax error')
    page.find("#transaction").click()
    page.run("INSERT INTO t VALUES (2); INSERT INTO t VALUES (1)")
    page.wait_for("#results", "Nothing was committed")
    assert server.rows("SELECT a FROM t") == [[1]]

    page.start("SELECT dust_wait(1000000, 20000)")
    page.press("Cancel")
    page.wait_for("#results", "Canceled")
    page.chromium.refresh()
    page.press("INSERT INTO t VALUES (1); SELEKT; SELECT a FROM t")
    assert page.find("#sql").get_property("value").startswith("INSERT INTO t VALUES (1);")


def test_the_log_filters_pages_and_keeps_a_selection(page, server):
    server.execute("CREATE TABLE t(a)")
    for i in range(60):
        server.execute(f"INSERT INTO t VALUES ('{i}%')")
    page.open(server)
    page.wait_for("#tile-index", str(server.rows("SELECT dust_index()")[0][0]))
    page.go("Log")
    page.wait_for("#log tr:first-child", "'59%'")
    assert sum("/db/" in url for url in page.wait_for_polls(5)) == 1, "an unchanged log is not read again"

    page.script("getSelection().selectAllChildren(document.querySelector('#log tr:last-child .text'))")
    server.execute("INSERT INTO t VALUES ('new')")
    page.wait_for("#log-note", "Paused while you read")
    assert "'10%'" in page.script("return String(getSelection())")
    page.script("getSelection().removeAllRanges()")
    page.wait_for("#log tr:first-child", "'new'")

    page.press("Older")
    page.wait_for("#log tr:first-child", "'10%'")
    page.press("Newer")
    page.wait_for("#log tr:first-child", "'new'")
    page.find("#log-filter").send_keys("'5%")
    wait_until("one entry matches", lambda: len(page.cells("#log tr")) == 1)
    page.wait_for("#log", "'5%'")


@pytest.mark.long
def test_by_keyboard_alone(page, server):
    def tab_to(name):
        for _ in range(30):
            page.type(TAB)
            if page.focused() == name:
                return
        pytest.fail("Tab does not reach " + name)

    server.execute("CREATE TABLE t(a)", "INSERT INTO t VALUES (42)")
    page.open(server)
    page.wait_for_polls(3)
    tab_to("theme")
    assert page.script("return getComputedStyle(document.activeElement).outlineStyle") == "solid"
    page.find("#chart-rate .chart").send_keys(LEFT)
    assert int(page.find("#chart-rate .chart").get_attribute("aria-valuenow")) < 0

    tab_to(server.http)
    page.wait_for_polls(2)
    assert page.focused() == server.http
    tab_to("Schema")
    page.type(ENTER)
    page.wait_for("#object", "Query table")
    tab_to("Query table")
    page.type(ENTER)
    page.wait_for(".grid td", "42")
    assert page.focused() == "sql"
    page.type(CONTROL, "a")
    page.type("SELECT 6 * 9")
    page.type(CONTROL, ENTER)
    page.wait_for(".grid td", "54")
    tab_to("Download CSV")


def test_the_theme_follows_the_system_until_it_is_switched(page, server):
    page.open(server)
    page.wait_for("[data-theme=light]")
    page.prefer("dark")
    page.wait_for("[data-theme=dark]")
    page.find("#theme").click()
    page.chromium.refresh()
    page.wait_for("[data-theme=light]")


def test_a_narrow_screen_does_not_overflow(page, server):
    long = "a_long_name_" * 12
    server.execute(f"CREATE TABLE {long}({long}, b, c, d)", f"INSERT INTO {long} VALUES ('{long}', 1, 2, 3)")
    page.resize(375, 700)
    page.open(server)
    for label, selector in [("Overview", "#members tr"), ("Log", "#log tr"), ("Schema", "#object td"),
                            ("Query table", ".grid td")]:
        page.press(label)
        page.wait_for(selector)
        assert page.script("return [document.documentElement, ...document.querySelectorAll('.card')]"
                           ".filter(e => e.scrollWidth > e.clientWidth).map(e => e.outerHTML.slice(0, 80))") == []


def server_for(box, *permissions, name="ann"):
    users = Path(box.path("users.json"))
    users.write_text(json.dumps([{"username": name, "password": "secret", "perms": ["ui", *permissions]}]))
    return Server(box, flags=["--auth", users]).up()


def test_a_user_who_may_only_query(page, box):
    page.open(server_for(box, "query"), login="ann:secret")
    page.wait_for("#overview-error", "“status” permission")
    page.press("Download backup")
    page.wait_for("#backup-error", "“backup” permission")
    page.go("SQL")
    assert page.run("SELECT 1") == [["1"]]
    page.run("CREATE TABLE t(a)")
    page.wait_for("#results", "“execute” permission")
    page.go("Schema")
    page.wait_for("#schema-message", "No tables yet")
    assert sum("/status?" in url for url in page.requests()) == 1


def test_a_user_who_may_only_see_the_status(page, box):
    page.open(server_for(box, "status"), "sql", login="ann:secret")
    page.run("SELECT 1")
    page.wait_for("#results", "“query” permission")
    page.go("Schema")
    page.wait_for("#schema-message", "“query” permission")
    page.go("Log")
    page.wait_for("#log-error", "“query” permission")
    page.requests()
    assert not any("/db/" in url for url in page.wait_for_polls(4))
    assert page.texts("#health") == ["Healthy"]


def test_a_login_prompt_is_not_repeated(page, box):
    """Anybody may load the page, so the first prompt comes with the status. Nobody answers it."""
    page.open(server_for(box, name="*"))
    page.chromium.execute_async_script("setTimeout(arguments[0], 6000)")  # longer than an overdue poll and a pause
    assert sum("/status?" in url for url in page.requests()) == 1
    assert page.texts("#banner") == []


def test_an_offline_member_says_why(page, server):
    page.open(server)
    page.wait_for("#health", "Healthy")
    Path(server.path).rename(server.path + ".moved")
    page.wait_for("#banner", "This member is offline")
    page.wait_for("#events", "is no longer the file that this member opened")


@pytest.mark.parametrize("advertised", [False, True], ids=["host passed on", "url advertised"])
def test_behind_a_proxy_with_tls_and_a_prefix(page, box, proxy, tmp_path, advertised):
    proxy.passes_host = not advertised
    proxy.target = Server(box, flags=["--http-advertise", proxy.url] if advertised else []).up()
    page.visit(proxy.url + "/")
    page.wait_for("#health", "Healthy")
    page.wait_for("#members a")
    assert page.find("#members a").get_attribute("href") == (proxy if advertised else proxy.target).url + "/console/"
    page.go("SQL")
    assert page.run("CREATE TABLE t(a); INSERT INTO t VALUES (7); SELECT a FROM t") == [["7"]]
    page.go("Overview")
    assert plain(page.download(tmp_path, "Download backup", "dust-*Z.db"), "SELECT a FROM t") == [(7,)]
    assert [url for url in page.requests() if not url.startswith(proxy.url + "/")] == []
    assert page.texts("#not-loaded") == []


def test_the_page_says_what_a_proxy_lacks(page, server, proxy):
    proxy.target, proxy.passes_host = server, False
    page.visit(proxy.url + "/console/#/schema")
    page.wait_for("#schema-message", "pass on Host and X-Forwarded-Proto, or give the public URL to --http-advertise")
    proxy.blocked = ("/status?key=dust",)
    page.wait_for("#banner", proxy.url + "/status?key=dust is 404")
    proxy.blocked = ("/grid.js",)
    page.visit(proxy.url + "/console/")
    wait_until("the notice appears", page.find("#not-loaded").is_displayed)


def test_an_archive_that_fails_is_not_healthy(page, box, server):
    if not os.path.exists(os.path.join(os.path.dirname(LIB), "libdust-archive.so")):
        pytest.skip("this build cannot archive")
    server.execute("CREATE TABLE t(a)")
    page.open(server)
    page.wait_for("#archives-empty", "--archive")
    good, bad = "file://" + box.path("good"), "file://" + box.path("later/archive")
    Path(box.path("later")).write_text("a file where the folder should be")
    archiver = Process(box, [DUST, "archive", server.path, "--to", good, "--to", bad], name="archiver")

    def archives():
        return {row[0]: row[1:3] for row in page.cells("#archives tr")}

    page.wait_for("#banner", "The archive %s is failing" % bad)
    wait_until("the other one works", lambda: archives()[good] == ["Uploading", "0 ms"])
    assert archives()[bad][0] == "Failing" and page.texts("#health") == ["Archive failing"]
    assert "Not a directory" in page.texts("#banner")[0]
    page.resize(375, 700)
    assert page.script("return document.documentElement.scrollWidth") <= 375
    os.remove(box.path("later"))
    os.mkdir(box.path("later"))
    page.wait_for("#health", "Healthy")
    archiver.kill9()
    page.wait_for("#banner", "The archive %s has stopped" % good)
    assert page.texts("#health") == ["Archive failing"]


def test_the_log_has_times_in_the_browsers_zone(page, server):
    server.execute("CREATE TABLE dust_log(a)")  # a table of that name does not hide the log
    (time,), = server.rows("SELECT time FROM temp.dust_log WHERE statements LIKE 'CREATE%'", "raw")
    page.chromium.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": "Asia/Kolkata"})
    page.open(server, "log")
    page.wait_for("#log tr:first-child", "CREATE TABLE")
    shown = page.cells("#log tr")[0][2]
    page.chromium.execute_cdp_cmd("Emulation.setTimezoneOverride", {"timezoneId": ""})
    assert shown == str(datetime.fromisoformat(time[:19]) + timedelta(hours=5, minutes=30))


def test_the_schema_counts_rows_and_folds_shadow_tables(page, server):
    server.execute("CREATE TABLE big(a)", COUNT_TO % 100500 + "INSERT INTO big SELECT i FROM n",
                   "CREATE VIRTUAL TABLE f USING fts5(a)", "INSERT INTO f VALUES ('one'), ('two')",
                   "CREATE TABLE f_mine(a)", "CREATE VIRTUAL TABLE broken USING fts5(a, content=missing)",
                   "CREATE VIEW v AS SELECT * FROM gone")
    page.open(server, "schema")
    page.wait_for(".object-name", "100,500 rows")
    page.wait_for("#objects", "100,000+")
    assert page.texts(".objects .clip") == ["big", "broken", "f", "f_mine", "v"]
    assert page.texts("#objects .rows") == ["100,000+", "", "2", "0"]
    assert page.texts("#shadows-title") == ["9 shadow tables"]
    page.find("#schema-filter").send_keys("f_con")
    page.find("#shadows-title").click()
    assert page.texts(".objects .clip") == ["f_config", "f_content"]
    page.find("[data-name=f_content] button").click()
    page.wait_for(".object-name", "f_contenttable2 rows")


@pytest.mark.long
def test_choosing_a_database(box, page, tmp_path):
    os.mkdir(box.path("data"))
    server = Server(box, path=box.path("data/.member")).up()
    names = ["a.db", "x/<img src=x onerror=window.ran=1> #?.db"]
    for i, name in enumerate(names):
        assert server.request("PUT", "/%s/db" % quote(name)).status == 201
        server.post("/%s/db/execute" % quote(name), ["CREATE TABLE t%d AS SELECT %d AS x" % (i, i)])
    page.open(server, "sql")
    wait_until("the first one is chosen", lambda: "?database=a.db" in page.chromium.current_url)
    page.wait_for("#database", names[1])
    assert page.run("SELECT name FROM sqlite_master") == [["t0"]]

    page.find("#database option:last-child").click()
    wait_until("the other one is chosen", lambda: "?database=x" in page.chromium.current_url)
    page.wait_for("#database", names[1])
    assert page.run("SELECT name FROM sqlite_master") == [["t1"]]
    page.go("Schema")
    page.wait_for("#objects", "t1")
    page.go("Log")
    page.wait_for("#log", "CREATE TABLE t1")
    assert "CREATE TABLE t0" not in page.texts("#log")[0]
    page.go("Overview")
    page.wait_for("#tile-pages", "2 databases")
    assert plain(str(page.download(tmp_path, "Download backup", "x-*.db")), "SELECT x FROM t1") == [(1,)]
    assert page.script("return window.ran") is None
