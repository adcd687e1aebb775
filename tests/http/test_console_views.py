"""Values, tables, the schema, the log and the login in the console, in headless Chromium."""
import json
import ssl
from pathlib import Path

from api import Server
from cluster import wait_until
from proxy import Answer, certificate

COUNT_TO = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT %d) "


def test_a_value_shows_its_type_and_all_its_bytes(page, server, tmp_path):
    page.open(server, "sql")
    short, long = "ab" * 32, "cd" * 100
    row, = page.run(f"SELECT 1, 1.0, '1', -0.0, 1e20, '[1.0]', x'{short}', x'{long}'")
    assert row[:7] == ["1", "1.0", "text 1", "-0.0", "100000000000000000000.0", "[1.0]", f"blob, 32 B x'{short}'"]
    page.press("More")
    page.wait_for(".grid td", f"x'{long}'")
    assert page.download(tmp_path).read_text().splitlines()[1].startswith('1,1.0,"1",')


def test_query_table_pages_through_all_rows_and_replaces_a_query(page, server):
    server.execute("CREATE TABLE t(a)", COUNT_TO % 250 + "INSERT INTO t SELECT -i FROM n")
    page.open(server, "sql")
    page.start("SELECT dust_wait(1000000, 20000)")
    page.go("Schema")
    page.press("Query table")
    page.wait_for("#results footer", "1–100")
    for label, shown in [("Next", "101–200"), ("Next", "201–250"), ("Previous", "101–200")]:
        page.press(label)
        page.wait_for("#results footer", shown)
        assert page.focused() == label
    assert page.cells(".grid tbody tr")[0] == ["101", "-101"]

    write = "INSERT INTO t SELECT dust_wait(1000000, 20000)"
    page.start(write)
    page.go("Schema")
    page.press("Query table")
    page.wait_for("#sql-note", "still running")
    assert page.find("#sql").get_property("value") == write


def test_the_schema_follows_changes(page, server):
    server.execute("CREATE TABLE a(x)", "CREATE TABLE b(x)")
    page.open(server, "schema")
    page.wait_for(".object-name", "atable0 rows")
    server.execute("INSERT INTO a VALUES(1)", "INSERT INTO b VALUES(1), (2)")
    page.wait_for(".object-name", "atable1 row")
    wait_until("the list has the same count", lambda: page.texts("#objects .rows") == ["1", "2"])
    server.execute("DROP TABLE a")
    page.wait_for(".object-name", "btable2 rows")
    assert page.texts("#objects .clip") == ["b"]


def test_a_change_without_values_is_shown(page, server):
    change = {"table": "vectors", "virtual_table": "vectors", "op": "update", "key": None,
              "before": None, "after": None}
    event = {"index": 7, "schema": [], "changes": [change]}
    page.open(server)
    cells = page.chromium.execute_async_script("""
        const [data, done] = arguments;
        import('./change_rows.js').then(({changeRows}) =>
            done([...changeRows({id: '7', data}, 10)[0].cells].map((cell) => cell.textContent)))""", json.dumps(event))
    assert cells[2:] == ["vectors", "update", "", "no values"]


def test_https_shows_who_is_logged_in_and_why_a_login_is_refused(page, box):
    cert, key = certificate(box, "server")
    users = Path(box.path("users.json"))
    users.write_text(json.dumps([{"username": "ann", "password": "se:cret", "perms": ["all"]},
                                 {"username": "bob", "password": "secret", "perms": ["query"]}]))
    server = Server(box, flags=["--auth", users, "--http-cert", cert, "--http-key", key],
                    tls=ssl.create_default_context(cafile=cert)).up()
    page.visit(f"https://ann:se%3Acret@{server.http}/console/#/sql")
    page.wait_for("#user", "ann")
    assert page.texts("#user") == ["ann"] and page.run("CREATE TABLE t(a); SELECT 7") == [["7"]]

    # A headless browser cannot close its prompt, after which it would show these.
    for login, cause in [("", "needs a login"), ("ann:wrong", "password is wrong"), ("bob:secret", 'permission "ui"')]:
        response = server.get("/console/", login=login)
        assert (response.status, cause in response.text) == (401, True), response.text
        assert response.headers["WWW-Authenticate"].startswith("Basic")


def test_a_backup_that_breaks_leaves_no_file(page, server, proxy, tmp_path):
    server.execute("CREATE TABLE t AS SELECT zeroblob(200000)")
    proxy.target, proxy.answer = server, Answer.CUT_DOWNLOAD
    page.visit(proxy.url + "/console/")
    page.chromium.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(tmp_path)})
    page.press("Download backup")
    assert page.wait_for_download() == "canceled"
    assert list(tmp_path.glob("*.db")) == []
