"""A small client of libSQL's protocol."""
import base64
import json

CLOSE = {"type": "close"}
GET_AUTOCOMMIT = {"type": "get_autocommit"}


class Failure(Exception):
    """An error of a statement, or with `status` of the whole HTTP request."""

    def __init__(self, error, status=200):
        super().__init__(f"{error['code']}: {error['message']}")
        self.code, self.message, self.status = error["code"], error["message"], status


def encode(value):
    if value is None:
        return {"type": "null"}
    if isinstance(value, int):
        return {"type": "integer", "value": str(value)}
    if isinstance(value, bytes):
        return {"type": "blob", "base64": base64.b64encode(value).decode()}
    return {"type": "float" if isinstance(value, float) else "text", "value": value}


def decode(value):
    if value["type"] == "blob":
        return base64.b64decode(value["base64"])
    convert = {"null": lambda _: None, "integer": int, "float": float, "text": str}[value["type"]]
    return convert(value.get("value"))


def rows_of(result):
    return [[decode(value) for value in row] for row in result["rows"]]


def statement(sql, *args, **named):
    """`sql` is a text, or the id of a stored one."""
    return {"sql_id" if isinstance(sql, int) else "sql": sql, "args": [encode(arg) for arg in args],
            "named_args": [{"name": name, "value": encode(arg)} for name, arg in named.items()]}


def execute(sql, *args, **named):
    return {"type": "execute", "stmt": statement(sql, *args, **named)}


def step(sql, condition=None):
    return {"stmt": statement(sql), "condition": condition}


def ok(index):
    return {"type": "ok", "step": index}


def batch(*steps):
    return {"type": "batch", "batch": {"steps": list(steps)}}


def atomic(*sqls, begin="BEGIN"):
    """A batch as the clients send it."""
    steps = [step(sql, ok(i - 1) if i else None) for i, sql in enumerate([begin, *sqls, "COMMIT"])]
    return batch(*steps, step("ROLLBACK", {"type": "not", "cond": ok(len(steps) - 1)}))


def sequence(sql):
    return {"type": "sequence", "sql": sql}


def response_of(result):
    if result["type"] == "error":
        raise Failure(result["error"])
    return result["response"]


class Stream:
    """Each request goes to `server`, which a test may change. `connection` is one of that server's, to keep alive."""

    def __init__(self, server, token=None, database="", version=3, connection=None):
        self.server, self.token, self.version, self.connection = server, token, version, connection
        self.prefix = "/" + database if database else ""
        self.baton = None

    def on(self, server):
        self.server = server
        return self

    def post(self, route, body):
        headers = {"Authorization": "Bearer " + self.token} if self.token else {}
        reply = self.server.post(f"{self.prefix}/v{self.version}/{route}", {"baton": self.baton, **body},
                                 headers=headers, connection=self.connection)
        assert reply.headers["Content-Type"] == "application/json"
        if reply.status != 200:
            raise Failure(reply.json, reply.status)
        return reply

    def send(self, *requests):
        """Returns the results as they are."""
        answer = self.post("pipeline", {"requests": requests}).json
        assert len(answer["results"]) == len(requests) and answer["base_url"] is None
        self.baton = answer["baton"]
        return answer["results"]

    def ask(self, request):
        return response_of(self.send(request)[0])

    def once(self, request):
        """Also closes the stream."""
        return response_of(self.send(request, CLOSE)[0])

    def run(self, sql, *args, **named):
        return self.ask(execute(sql, *args, **named))["result"]

    def rows(self, sql, *args, **named):
        return rows_of(self.run(sql, *args, **named))

    def fails(self, sql, *args, **named):
        try:
            result = self.run(sql, *args, **named)
        except Failure as failure:
            return failure
        raise AssertionError(f"{sql} has succeeded: {result}")

    def is_autocommit(self):
        return self.ask(GET_AUTOCOMMIT)["is_autocommit"]

    def cursor(self, *steps):
        """Returns the entries."""
        head, *entries = map(json.loads, self.post("cursor", {"batch": {"steps": steps}}).text.split("\n")[:-1])
        self.baton = head["baton"]
        return entries
