"""The ways in which an application reaches a member. Each class is one machine, with the same few operations.

A machine is given options by their names in the reference, and passes them on in one of its `forms`.
"""
import json
import urllib.error
import urllib.parse
import urllib.request

import tool
from cluster import LIB, SLOW, Dead, SqlError, address, wait_until
from machines import Machine

APP = "app.db"
SERVICES = ["archive", "archive_interval", "changes", "webhook"]
OF_A_CONNECTION = ["consistency", "transactions"]
FLAG_ONLY = ["lock"]


class Refused(Exception):
    """dust has said that it does not do this."""


class Failed(Exception):
    """A statement has failed."""


def split(options, names):
    """The options with these names, and the others."""
    return ({k: v for k, v in options.items() if k in names}, {k: v for k, v in options.items() if k not in names})


def as_flags(options):
    flags = []
    for name, value in options.items():
        flags += ["--" + name.replace("_", "-")] + ([] if value is True else [str(value)])
    return flags


def as_variables(options):
    return {"DUST_" + name.upper(): "1" if value is True else str(value) for name, value in options.items()}


class WayIn(Machine):
    forms = ()

    def __init__(self, box, name, shape, form=None, **options):
        super().__init__(box, name)
        self.shape, self.form = shape, form or self.forms[0]
        self.member = self.file(APP) if shape == "file" else f"{self.folder}/"
        self.options = {"bind": self.address, **options}

    def command_line(self, options):
        """The flags and the variables for the `dust` command."""
        flags, variables = split(options, FLAG_ONLY if self.form == "variable" else options)
        return as_flags(flags), as_variables(variables)

    def serve(self, options, *more):
        flags, env = self.command_line(options)
        self.spawn(tool.DUST, "serve", self.member, *flags, *more, env=env)

    def has_ended(self):
        ended = [process for process in self.processes if not process.alive()]
        for process in ended:
            process._err.join(10 * SLOW)
        return bool(ended)

    def await_start(self, test):
        wait_until(f"{self.name} starts", lambda: self.has_ended() or test(), 60)
        if self.has_ended():
            raise Refused(self.log())

    def start(self):
        """Returns once the application could send its first statement."""
        self.launch()
        self.await_start(self.is_up)
        if "has no effect" in self.log():
            raise Refused(self.log())
        return self

    def id(self):
        return int(tool.status(self.member)["id"])

    def feed(self):
        return [json.loads(line) for line in tool.run("changes", self.member).splitlines()]


class Program(WayIn):
    """An application that opens the files. Each operation has a connection of its own."""

    def run_program(self, prefix=(), env=None, parameters=None):
        self.parameters = parameters or {}
        self.program = self.spawn_worker(*prefix, env=env)
        self.first_answer = self.program.start("py", code="")

    def scope(self):
        return {"db": self.file(APP if self.shape == "file" else "*.db")}

    def run_under_dust(self, *more):
        parameters, options = split(self.options, OF_A_CONNECTION if self.form == "URI" else [])
        flags, env = self.command_line({**self.scope(), **options})
        self.run_program([tool.DUST, "run", *more, *flags, "--"], env, parameters)

    def is_up(self):
        return self.first_answer.done() and self.first_answer.exception() is None

    def connect(self, conn, name=APP, timeout=30):
        uri = f"file:{self.file(name)}?{urllib.parse.urlencode(self.parameters)}"
        self.program.open(uri, conn=conn, uri=True, timeout=timeout * SLOW)

    def sql(self, text, name=APP, timeout=30):
        try:
            self.connect("once", name, timeout)
            try:
                return [list(row) for row in self.program.sql(text, conn="once")]
            finally:
                self.program.close("once")
        except SqlError as error:
            raise Failed(error.text) from None

    write = sql

    def read(self, text):
        """At the level that the machine was given, and without much patience."""
        return self.sql(text, timeout=0.2)

    def create(self, name):
        self.write("PRAGMA user_version = 1", name)

    def read_then_write(self, read, write, meanwhile):
        """One transaction that begins with a plain BEGIN. `meanwhile` commits between its two statements."""
        self.connect("long")
        try:
            self.program.sql("BEGIN", conn="long")
            self.program.sql(read, conn="long")
            meanwhile()
            self.program.sql(write, conn="long")
            self.program.sql("COMMIT", conn="long")
        except SqlError as error:
            raise Failed(error.text) from None
        finally:
            self.program.close("long")

    def drop(self, name):
        self.program.py("os.unlink(arg)", self.file(name))

    def rename(self, old, new):
        self.program.py("os.rename(*arg)", [self.file(old), self.file(new)])


class Preloaded(Program):
    forms = ("flag", "variable", "URI")

    def launch(self):
        self.run_under_dust()


class View(Program):
    """Nothing is loaded into the program's SQLite, so Python's counts as its own."""

    forms = ("flag", "variable")

    def launch(self):
        self.run_under_dust("--builtin-sqlite")


class UnderData(Program):
    """With --data, only one machine runs the program. On the others, statements go through a second program, which
    `dust run` starts without any option of the member."""

    def scope(self):
        return {"data": self.folder}

    def run_program(self, *args, **options):
        super().run_program(*args, **options)
        self.supervised, self.second = self.program, None

    def is_holder(self):
        return super().is_up()

    def is_up(self):
        return self.is_holder() or ("lock" not in self.options and "waiting for the lock" in self.log())

    def connect(self, *args, **options):
        if self.is_holder():
            self.program = self.supervised
        else:
            self.second = self.second or self.spawn_worker(tool.DUST, "run", "--")
            self.program = self.second
        super().connect(*args, **options)

    def start(self):
        """Before the database has arrived, the second program would create a plain file in its place."""
        super().start()
        if "join" in self.options:
            self.await_start((self.folder / f"{APP}-dust/database").exists)
        else:
            self.await_start(self.is_holder)
        return self


class PreloadedUnderData(UnderData, Preloaded):
    pass


class ViewUnderData(UnderData, View):
    pass


class Extension(Program):
    """The program loads dust. A `dust serve` beside it runs a directory, the archiver, the feed and
    the webhook, and `dust run` takes a lock for it."""

    forms = ("variable", "URI")

    def launch(self):
        if "lock" in self.options:
            self.run_under_dust()
        elif self.shape == "directory":
            own, of_member = split(self.options, OF_A_CONNECTION)
            self.serve(of_member)
            self.run_with(own)
        else:
            self.run_with(split(self.options, SERVICES)[1])
        self.first_answer = self.program.start("load", lib=LIB)
        if self.shape == "file":
            uri = f"file:{self.member}?{urllib.parse.urlencode(self.parameters)}"
            self.first_answer = self.program.start("open", path=uri, uri=True)

    def run_with(self, options):
        if self.form == "URI":
            self.run_program(parameters={"vfs": "dust", **options})
        else:
            self.run_program(env=as_variables({"db": self.member, **options} if self.shape == "file" else options))

    def log(self):
        error = self.first_answer.exception() if self.first_answer.done() else None
        return super().log() + ("" if error is None or isinstance(error, Dead) else str(error))

    def is_up(self):
        is_served = self.shape == "file" or "lock" in self.options or "members: " in self.log()
        return is_served and super().is_up()

    def start(self):
        super().start()
        services = split(self.options, SERVICES)[0]
        if services and self.shape == "file":
            self.serve(services)
            self.await_start(lambda: "members: " in self.log())
        return self

    def call(self, function):
        try:
            self.sql("SELECT " + function)
        except Failed as error:
            raise Refused(str(error)) from None

    def drop(self, name):
        self.call(f"dust_drop('{name}')")

    def rename(self, old, new):
        self.call(f"dust_rename('{old}', '{new}')")


class Http(WayIn):
    """A client of `dust serve --http`. It asks for a level in each request, if there is a parameter for that level."""

    forms = ("flag", "variable")
    LEVELS = {"stale": "level=none", "fresh": "level=none&freshness=1s",
              "linearizable": "level=linearizable&linearizable_timeout=1s"}

    def launch(self):
        self.http, options = address(), dict(self.options)
        self.level = self.LEVELS[options.pop("consistency")] if options.get("consistency") in self.LEVELS else ""
        self.serve({**options, "http": self.http})

    def is_up(self):
        return "members: " in self.log()

    def open(self, method, path, body=None):
        request = urllib.request.Request(f"http://{self.http}{path}", body and json.dumps(body).encode(), method=method)
        try:
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60 * SLOW)
        except urllib.error.HTTPError as error:
            raise Failed(f"{error.code} {error.read().decode()}") from None

    def send(self, name, route, *statements):
        """The rows of the last statement."""
        with self.open("POST", f"/{name}/db/{route}", statements) as response:
            answer = json.load(response)
        errors = [part["error"] for part in [answer, *answer.get("results", [])] if "error" in part]
        if errors:
            raise Failed(errors[0])
        return answer["results"][-1].get("values", [])

    def sql(self, text, name=APP):
        return self.send(name, "query", text)

    def write(self, text, name=APP):
        self.send(name, "execute", text)

    def read(self, text):
        return self.send(APP, "query?" + self.level, text)

    def create(self, name):
        self.open("PUT", f"/{name}/db").close()

    def drop(self, name):
        try:
            self.open("DELETE", f"/{name}/db").close()
        except Failed as error:
            raise Refused(str(error)) from None

    def rename(self, old, new):
        try:
            self.write(f"SELECT dust_rename('{old}', '{new}')")
        except Failed as error:
            raise Refused(str(error)) from None

    def feed(self):
        """Up to the newest transaction."""
        events = []
        with self.open("GET", f"/{APP}/changes?after=0") as response:
            head = self.sql("SELECT max(idx) FROM dust_log WHERE kind = 'transaction'")[0][0]
            for line in response:
                if line.startswith(b"data: {"):
                    events.append(json.loads(line[len(b"data: "):]))
                if line.startswith(b"id: ") and int(line[len(b"id: "):].split(b"-")[0]) >= head:
                    return events
        raise Failed("the stream has ended")


WAYS = {"extension": Extension, "preloaded": Preloaded, "view": View, "HTTP": Http}
WAYS_UNDER_DATA = {"preloaded": PreloadedUnderData, "view": ViewUnderData}
