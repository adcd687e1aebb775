"""The console says what has become of a write, runs it once, and keeps what was typed. In headless Chromium."""
import json
import os
from pathlib import Path
from urllib.parse import quote

import pytest

import tool
from api import Server, start_cluster
from cluster import wait_until
from proxy import Answer

CREDIT = "UPDATE acct SET bal = bal + 50"


@pytest.fixture
def bank(server):
    open_account(server)
    return server


def open_account(server):
    server.execute("CREATE TABLE acct(bal CHECK(bal >= 0))", "INSERT INTO acct VALUES(100)", "CREATE TABLE audit(a)")


def balance(server):
    return server.rows("SELECT bal FROM acct")[0][0]


def headlines(page):
    return page.texts("#results > .notice strong")


def outcomes(page):
    """What each card says of its statement."""
    return [text.split(" · ")[0] for text in page.texts(".result header .muted, .result .notice strong")]


def typed(page):
    return page.find("#sql").get_property("value")


def test_1_a_write_that_loses_its_majority_is_unknown(page, servers, proxy):
    leader, *followers = servers
    open_account(leader)

    def lose_majority(path):
        for follower in followers:
            follower.kill9()
        return path + "&timeout=2s"
    proxy.target, proxy.before_write = leader, lose_majority
    page.visit(proxy.url + "/console/#/sql")
    page.run(CREDIT)
    assert headlines(page) == ["The outcome is unknown"]

    proxy.before_write = None
    page.wait_for("#banner", "The cluster has no leader")
    page.run(CREDIT)
    assert headlines(page) == ["Nothing was run"]
    page.run("SELECT * FROM acct")
    page.wait_for("#results", "Stale (no leader needed)")
    for follower in followers:
        follower.restart()
    page.wait_for("#health", "Healthy")
    assert balance(leader) in (100, 150)


def test_1_a_write_without_the_members_answer_is_unknown(page, bank, proxy):
    proxy.target = bank
    page.visit(proxy.url + "/console/#/sql")
    for n, answer in enumerate([502, 503, 504, Answer.CUT], 1):
        proxy.answer = answer
        page.run(CREDIT)
        assert (headlines(page), balance(bank)) == (["The outcome is unknown"], 100 + 50 * n), answer
    page.run("SELECT * FROM acct")
    assert headlines(page) == ["The query failed"]


def test_1_a_reload_during_a_write_leaves_it_unknown(page, bank):
    page.open(bank, "sql")
    page.start("INSERT INTO audit SELECT dust_wait(1000000, 20000)")
    page.wait_for("#cancel")
    page.chromium.refresh()
    page.wait_for("#results")
    assert headlines(page) == ["The outcome is unknown"]


def test_2_a_double_click_and_a_held_key_run_once(page, bank):
    page.open(bank, "sql")
    page.paste(CREDIT)
    for clicks in (1, 2):  # the answer comes between the two clicks
        page.click("#run", clicks)
        page.wait_for("#run[aria-disabled=false]")
    assert balance(bank) == 150
    for repeats in (False, True, True):
        page.hold_enter(repeats)
        page.wait_for("#run[aria-disabled=false]")
    assert balance(bank) == 200


def test_2_a_request_that_the_browser_sends_again_runs_once(page, bank, proxy):
    """A browser repeats even a POST if a connection that it has used before ends without an answer."""
    proxy.target = bank
    page.visit(proxy.url + "/console/#/sql")
    page.wait_for("#health", "Healthy")
    proxy.answer = Answer.NONE_ONCE
    page.run(CREDIT)
    assert (balance(bank), headlines(page)) == (150, ["The outcome is unknown"])


def test_3_a_failed_statement_is_not_in_the_log(page, bank):
    page.open(bank, "sql")
    page.run("INSERT INTO audit VALUES('ok'); UPDATE acct SET bal = -1")
    page.go("Log")
    page.wait_for("#log tr:first-child", "'ok'")
    assert page.cells("#log tr")[0][-1] == "INSERT INTO audit VALUES('ok')"
    assert "bal = -1" not in json.dumps(tool.as_json("log", bank.path))


def test_4_a_script_with_its_own_begin_stops_and_rolls_back(page, bank):
    script = f"BEGIN; {CREDIT}; UPDATE acct SET bal = bal - %d; COMMIT"
    page.open(bank, "sql")
    page.run(f"INSERT INTO audit VALUES(1); {script % 500}; INSERT INTO audit VALUES(2)")
    assert (balance(bank), bank.rows("SELECT a FROM audit")) == (100, [[1]])
    assert outcomes(page) == ["1 row changed", "Rolled back", "Rolled back", "Error", "Not run", "Not run"]
    page.run(f"BEGIN; {CREDIT}; SAVEPOINT s; {CREDIT}; ROLLBACK TO S; COMMIT; BEGIN; {CREDIT}; ROLLBACK")
    assert [outcomes(page)[i] for i in (1, 3, 7)] == ["1 row changed", "Rolled back", "Rolled back"]
    assert balance(bank) == 150


def test_4_one_transaction_shows_what_is_rolled_back(page, bank):
    page.open(bank, "sql")
    page.find("#transaction").click()
    page.run(f"{CREDIT}; UPDATE acct SET bal = -1; {CREDIT}")
    assert (headlines(page), outcomes(page)) == (["Nothing was committed"], ["Rolled back", "Error", "Not run"])
    page.run(f"BEGIN; {CREDIT}; COMMIT")
    assert (headlines(page), balance(bank)) == ([], 150)
    page.run(f"BEGIN; {CREDIT}; COMMIT; {CREDIT}")
    assert (headlines(page), balance(bank)) == (["Nothing was run"], 150)


def directory_members(box, n):
    servers = []
    for name in "ab"[:n]:
        os.mkdir(box.path(name))
        servers.append(Server(box, name, path=box.path(name + "/.member"), join=servers[0] if servers else None).up())
    for name in ["one.db", "tenants/two.db"]:
        assert servers[0].request("PUT", "/%s/db" % quote(name)).status == 201
    return servers


def test_5_typed_sql_outlives_a_reload_and_another_database(page, box):
    server, = directory_members(box, 1)
    page.visit(server.url + "/console/?database=one.db#/sql")
    page.paste("SELECT 'typed'")
    page.chromium.refresh()
    assert typed(page) == "SELECT 'typed'"
    page.wait_for("#database", "two.db")
    page.find("#database option:last-child").click()
    wait_until("the other one is chosen", lambda: "two.db" in page.chromium.current_url)
    page.wait_for("#database", "two.db")
    assert typed(page) == "SELECT 'typed'"


def test_5_two_tabs_share_the_history(page, server):
    page.open(server, "sql")
    first = page.chromium.current_window_handle
    page.chromium.switch_to.new_window("tab")
    try:
        page.open(server, "sql")
        page.run("SELECT 'second'")
        page.paste("SELECT 'never run'")
    finally:
        page.chromium.close()
        page.chromium.switch_to.window(first)
    page.run("SELECT 'first'")
    page.chromium.refresh()
    page.wait_for("#history", "first")
    assert sorted(page.texts("#history li")) == ["SELECT 'first'", "SELECT 'never run'", "SELECT 'second'"]


def test_6_a_permission_counts_as_soon_as_it_is_given(page, box):
    def permit(*permissions):
        users.write_text(json.dumps([{"username": "ann", "password": "secret", "perms": ["ui", *permissions]}]))
    users = Path(box.path("users.json"))
    permit("query")
    server = Server(box, flags=["--auth", users], login="ann:secret").up()
    page.open(server, "sql", login="ann:secret")
    page.run("CREATE TABLE t(a)")
    page.wait_for("#results", "“execute” permission")
    permit("query", "execute")
    server.hang_up()
    wait_until("it may write", lambda: server.post("/db/execute", ["SELECT 1"]).status == 200)
    page.run("CREATE TABLE t(a)")
    assert outcomes(page) == ["Done"]


def test_7_another_members_console_has_the_same_database(page, box):
    a, b = directory_members(box, 2)
    page.visit(a.url + "/console/?database=tenants%2Ftwo.db")
    page.press(b.http)
    page.wait_for("#self", b.address)
    page.wait_for("#database", "two.db")
    assert page.find("#database").get_property("value") == "tenants/two.db"


def test_8_leadership_is_handed_over(page, box):
    a, b = start_cluster(box, 2)
    Server(box, "spare", join=a, flags=["--role", "spare"]).up()
    page.open(a)
    wait_until("all are up", lambda: [row[1:3] for row in page.cells("#members tr")].count(["Up", "Spare"]) == 1)
    assert page.texts("#members button") == ["Make leader"]
    page.press("Make leader")
    page.wait_for("#tile-leader", b.address)
    assert b.rows("SELECT dust_role()") == [["leader"]] and page.texts("#leader-error") == []


def test_8_the_refusal_of_dust_transfer_names_the_ways(page, server):
    page.open(server, "sql")
    page.run("SELECT dust_transfer(1)")
    refusal, = page.texts(".result .notice")
    assert all(way in refusal for way in ["Make leader", "POST /leader", "dust transfer"]), refusal
