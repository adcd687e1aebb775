"""Text is stored as it was sent, or refused with the cause."""
import base64
import json
import random

import pytest

from api import Server, refusal

PLAIN = {"Content-Type": "text/plain"}
RARE = "café 日本 😀 \U0001d800 \U0001df00 \U0002dc01 \U0010ffff \ufffd\uffff \x7f"


def selected(server, literal):
    """The type and the value of a parameter that is given as JSON text."""
    result, = server.post("/db/query?raw", '[["SELECT typeof(?1), ?1", %s]]' % literal).results
    kind, value = result["values"][0]
    return [kind, float(value) if kind == "real" else value]


@pytest.mark.parametrize("escaped", [False, True])
def test_every_character_is_stored_as_sent(server, escaped):
    text = "".join(chr(code) for code in range(0x110000) if not 0xd800 <= code <= 0xdfff)
    server.execute("CREATE TABLE t(x)")
    body = json.dumps([["INSERT INTO t VALUES(?)", text]], ensure_ascii=escaped)
    assert server.post("/db/execute", body).results[0]["rows_affected"] == 1
    assert server.rows("SELECT hex(x) FROM t") == [[text.encode().hex().upper()]]


@pytest.mark.short
@pytest.mark.parametrize("escaped", [False, True])
def test_sql_names_and_every_route_take_any_text(server, escaped):
    name = "größe\U0002d800"
    server.execute("CREATE TABLE t(x)")
    statements = [f"INSERT INTO t VALUES('{RARE}')", [f"INSERT INTO t VALUES(:{name})", {name: RARE}]]
    hqt = {"request": {"transaction": False,
                       "statements": [{"sql": "INSERT INTO t VALUES(?)", "parameters": [{"Text": RARE}]}]}}
    for route, body in [("execute", statements), ("request", statements), ("execute?queue&wait", statements),
                        ("execute", hqt)]:
        assert server.post("/db/" + route, json.dumps(body, ensure_ascii=escaped)).status == 200
    assert server.post("/db/execute", statements[0], headers=PLAIN).status == 200
    assert server.rows(f"SELECT x, count(*) FROM t WHERE x = '{RARE}'") == [[RARE, 8]]
    response = server.request("DELETE", "/remove", json.dumps({"id": name}, ensure_ascii=escaped))
    assert response.status == 404


def test_values_keep_their_meaning(server):
    for literal, expected in [(r'"\"\\\/\b\f\n\r\t\u00E9\u0000!"', ["text", '"\\/\b\f\n\r\té\0!']),
                              ("9223372036854775807", ["integer", 2**63 - 1]),
                              ("-9223372036854775808", ["integer", -2**63]), ("9223372036854775808", ["real", 2.0**63]),
                              ("-1" + "0" * 30, ["real", -1e30]), ("-0", ["integer", 0]), ("1E+2", ["real", 100]),
                              ("1e-999", ["real", 0]), ("0.1", ["real", 0.1]), ("true", ["integer", 1]),
                              ("false", ["integer", 0]), ("null", ["null", None]), ('""', ["text", ""])]:
        assert selected(server, literal) == expected, literal
    result, = server.post("/db/query", ' [ [\r\n"SELECT :a, :b" ,\t{ "a" : 1, "b": "x", "a": "y" } ] ] ').results
    assert result["values"] == [["y", "x"]]


def test_a_bad_body_is_told_what_is_wrong_and_where(server):
    start = '[\n["é", '.encode()
    for rest, column, cause in [(b'"Zo\xeb"]]', 10, "not UTF-8"), (b'"\xc0\x80"]]', 8, "not UTF-8"),
                                (b'"\xed\xa0\x80"]]', 8, "not UTF-8"), (b'"\xf4\x90\x80\x80"]]', 8, "not UTF-8"),
                                (br'"a\ud83d"]]', 9, "surrogate"), (br'"\ude00\ud83d"]]', 8, "surrogate"),
                                (br'"\ud83d\u0041"]]', 8, "surrogate"), (br'"C:\data"]]', 10, "invalid escape"),
                                (br'"\u12"]]', 8, "invalid escape"), (b'"a\nb"]]', 9, "line break"),
                                (b'"a\0"]]', 9, "NUL"), (br'{"a\u0000b": 1}]]', 8, "a key has a NUL"),
                                (b"{a: 1}]]", 8, "key in double quotes"), (b'{"a" 1}]]', 12, "colon"),
                                (b'{"a": 1]]', 14, "comma or }"), (b"1 2]]", 9, "comma or ]"),
                                (b"007]]", 7, "leading zero"), (b"1.]]", 9, "digit"), (b"NaN]]", 7, "a number"),
                                (b"]]", 7, "expected a string"), (b'"cut', 11, "ends too early"),
                                (b"1]] x", 11, "more text")]:
        r = server.post("/db/execute", start + rest)
        assert r.status == 400 and r.text.startswith(f"invalid JSON body: line 2, column {column}: "), (rest, r.text)
        assert cause in r.text, (rest, r.text)
    for body, cause in [(b"", "empty"), (b"SELECT 1", "Put SQL in an array"), ("[]".encode("utf-16"), "order mark"),
                        ("[]".encode("utf-16-le"), "UTF-16"), ("".encode("utf-8-sig"), "empty"),
                        (b'{"sql": "SELECT 1"}', "invalid request: expected an array"),
                        (b'["SELECT 1", 2]', "begins with one (statement 2)"),
                        (b'["", "", ["?", 1e999]]', "1e999: it is too large for a 64-bit real (statement 3)")]:
        r = server.post("/db/execute", body)
        assert r.status == 400 and cause in r.text, (body, r.text)
    r = server.request("DELETE", "/remove", '{"id" "2"}')
    assert r.status == 400 and "column 7: expected a colon" in r.text


def test_a_byte_order_mark_is_ignored(server):
    def post(route, text, **args):
        return server.post(route, text.encode("utf-8-sig"), **args)

    assert post("/db/execute", '["CREATE TABLE t(x)"]').json == {"results": [{}]}
    assert post("/db/execute?queue&wait", '[["INSERT INTO t VALUES(?)", "\ufeff"]]').status == 200
    assert post("/db/execute", "INSERT INTO t VALUES('a')", headers=PLAIN).status == 200
    hqt = '{"request": {"transaction": true, "statements": [{"sql": "INSERT INTO t VALUES(2)", "parameters": []}]}}'
    assert post("/db/execute", hqt, headers=PLAIN).status == 200
    for route in "/db/query", "/db/request":
        assert post(route, '\r\n["SELECT x FROM t"]').json["results"][0]["values"] == [["\ufeff"], ["a"], [2]]
    assert "line 1, column 2: " in post("/db/query", "[x]").text
    assert post("/leader", '{"id": "99"}', headers={"Content-Type": "application/json"}).status == 404
    assert server.request("DELETE", "/remove", '{"id": "99"}'.encode("utf-8-sig")).status == 404


def test_the_last_of_equal_keys_counts(server):
    body = '[["SELECT :a, :b, :c", {"b": {"x": [1]}, "a": 1, "b": [2], "c": 3, "\\u0061": 4, "b": 5}]]'
    assert server.post("/db/query", body).json["results"][0]["values"] == [[4, 5, 3]]
    assert server.request("DELETE", "/remove", '{"id": 1, "id": "99"}').status == 404


def test_plain_sql_must_be_utf8_too(server):
    server.execute("CREATE TABLE t(x)")
    r = server.post("/db/execute", b"INSERT INTO t\nVALUES('Zo\xeb')", headers=PLAIN)
    assert r.status == 400 and "line 2, column 11: the SQL is not UTF-8" in r.text
    r = server.get("/db/query?q=SELECT+'Zo%EB'")
    assert r.status == 400 and "not UTF-8" in r.text
    assert server.rows("SELECT * FROM t") == []


def test_json_is_judged_as_python_judges_it(server):
    generator = random.Random(1)
    sample = r'[["a\n\u00e9é", -10.5e+3, 0, true, false, null, [1, 2], {"k": "v", "l": []}], "b"]'
    connection = server.connect()
    for _ in range(1500):
        text = list(sample)
        for _ in range(generator.randint(1, 2)):
            at = generator.randrange(len(text))
            text[at:at + generator.randint(0, 1)] = generator.choice(["", *'[]{},:"\\/\'-+.01eu \n\f'])
        try:
            json.loads("".join(text))
            is_json = True
        except ValueError:
            is_json = False
        r = server.post("/db/sql", "".join(text), connection=connection)
        assert r.text.startswith("invalid JSON body") != is_json, ("".join(text), r.text)


def auth(box, data):
    with open(box.path("users.json"), "wb") as file:
        file.write(data)
    return ["--auth", box.path("users.json")]


def test_passwords_are_read_as_written(box):
    entries = [json.dumps({"username": name, "password": RARE, "perms": ["all"]}, ensure_ascii=escaped).encode()
               for name, escaped in [("zoë", False), ("zoé", True)]]
    by_hand = b"// old\n{'username': 'old', /* by hand */ 'password': 'Zo\xc3\xab', 'perms': ['all',], 'x': TRUE,},"
    server = Server(box, flags=auth(box, b"[%s, %s, %s];" % (*entries, by_hand))).up()
    for name in "zoë", "zoé":
        assert server.get("/status", login=f"{name}:{RARE}").status == 200
        assert server.get("/status", login=f"{name}:" + RARE.replace("\U0002dc01", "\ufffd")).status == 401
    for password, status in (b"Zo\xc3\xab", 200), (b"Zo\xeb", 401):
        header = {"Authorization": "Basic " + base64.b64encode(b"old:" + password).decode()}
        assert server.get("/status", headers=header).status == status


@pytest.mark.parametrize("password, cause", [(br'"a\u0000b"', "without a NUL"), (br'"\ud800"', "surrogate"),
                                             (b'"a" "perms"', "line 2, column 17: expected a comma")])
def test_a_password_that_cannot_be_read_as_written(box, password, cause):
    flags = auth(box, b'[{"username": "ann",\n"password": %s}]' % password)
    assert cause in refusal(box, "--http", "127.0.0.1:0", *flags)
