"""Clients of libSQL's protocol move money between accounts, while members are killed."""
import http.client
import itertools
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import seeds
from cluster import scaled, wait_until
from hrana import Failure, Stream, execute, rows_of

CLIENTS, ACCOUNTS, BALANCE = 16, 20, 1000
BEGINS = "BEGIN IMMEDIATE", "BEGIN DEFERRED"
AUDIT = "BEGIN TRANSACTION READONLY"

# The outcomes of a transaction. Those in capitals are the codes of docs/libsql.md.
DONE = "acknowledged"
NO_EFFECT = {"UNAVAILABLE", "SQLITE_BUSY", "TRANSACTION_LOST", "TRANSACTION_TIMEOUT", "TRANSACTION_CLOSED",
             "STREAM_EXPIRED", "no answer before COMMIT"}
IN_DOUBT = {"OUTCOME_UNKNOWN", "no answer to COMMIT"}


class Transfer(NamedTuple):
    id: str
    source: int
    target: int
    amount: int


class Ended(Exception):
    """A transaction has failed. The argument is its outcome."""


class Transaction:
    """Each statement is a request of its own, to a random member."""

    def __init__(self, servers, chance):
        self.servers, self.chance, self.stream = servers, chance, Stream(None)

    def send(self, sql, *args):
        """Like a load balancer, it tries another member only if the request was not sent."""
        ask = Stream.once if sql in ("COMMIT", "ROLLBACK") else Stream.ask
        for server in self.chance.sample(self.servers, len(self.servers)):
            try:
                return rows_of(ask(self.stream.on(server), execute(sql, *args))["result"])
            except ConnectionRefusedError:
                continue
            except (ConnectionError, http.client.IncompleteRead):
                raise Ended("no answer to COMMIT" if sql == "COMMIT" else "no answer before COMMIT") from None
        raise AssertionError("no member takes a connection")

    def rows(self, sql, *args):
        try:
            return self.send(sql, *args)
        except Failure as failure:
            assert failure.code in NO_EFFECT or (failure.code, sql) == ("OUTCOME_UNKNOWN", "COMMIT"), (sql, failure)
            if sql != "COMMIT" and failure.status == 200 and self.stream.baton:
                self.roll_back()
            raise Ended(failure.code) from None

    def roll_back(self):
        try:
            self.send("ROLLBACK")
        except Failure as failure:
            assert failure.code in NO_EFFECT, failure
        except Ended:
            pass

    def transfer(self, transfer):
        """The new balances come from what was read, so a stale read or a lost update changes the sum."""
        changes = {transfer.source: -transfer.amount, transfer.target: transfer.amount}
        old = {account: self.rows("SELECT balance FROM accounts WHERE id = ?", account)[0][0] for account in changes}
        for account, change in changes.items():
            self.rows("UPDATE accounts SET balance = ? WHERE id = ?", old[account] + change, account)
        self.rows("INSERT INTO transfers VALUES (?, ?, ?, ?)", *transfer)

    def audit(self):
        """It reads in two requests, so the sum is right only if both see one snapshot."""
        halves = [self.rows("SELECT sum(balance) FROM accounts WHERE id % 2 = ?", half)[0][0] for half in (0, 1)]
        assert sum(halves) == ACCOUNTS * BALANCE

    def outcome(self, begin, work, *args):
        try:
            self.rows(begin)
            work(*args)
            self.rows("COMMIT")
        except Ended as ended:
            return ended.args[0]
        return DONE


def test_money_is_neither_lost_nor_made_while_members_are_killed(servers):
    seed, kills = seeds.draw(), scaled(30)
    servers[0].execute("CREATE TABLE accounts(id INTEGER PRIMARY KEY, balance INTEGER NOT NULL)",
                       "CREATE TABLE transfers(id, source, target, amount)",  # no key, so that a repetition would show
                       *(["INSERT INTO accounts VALUES (?, ?)", account, BALANCE] for account in range(ACCOUNTS)))
    history, stop = [], threading.Event()  # of (its BEGIN, its outcome, its transfer)

    def client(number):
        chance = random.Random(f"{seed} {number}")
        for n in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
            transfer = Transfer(f"{number} {n}", *chance.sample(range(ACCOUNTS), 2), chance.randint(1, 100))
            begin, writer, reader = chance.choice(BEGINS), Transaction(servers, chance), Transaction(servers, chance)
            history.append((begin, writer.outcome(begin, writer.transfer, transfer), transfer))
            history.append((AUDIT, reader.outcome(AUDIT, reader.audit), None))

    def await_commits(n, begins=BEGINS):
        start = len(history)

        def have_committed():
            for ended in filter(lambda each: each.done(), clients):
                ended.result()
            return sum(begin in begins and outcome == DONE for begin, outcome, _ in history[start:]) >= n
        wait_until(f"{n} more transactions commit", have_committed, 120)

    chance = random.Random(seed)
    with ThreadPoolExecutor(CLIENTS) as pool:
        clients = [pool.submit(client, number) for number in range(CLIENTS)]
        try:
            for _ in range(kills):
                await_commits(chance.randint(5, 25))
                victim = chance.choice(servers)
                victim.kill9()
                await_commits(chance.choice([0, 5]))  # it returns at once, or after the others have gone on
                victim.restart().up()
            await_commits(5)
            await_commits(1, [AUDIT])
        finally:
            stop.set()
        for each in clients:
            each.result()

    counts = Counter((begin, outcome) for begin, outcome, _ in history)
    print(f"\nseed {seed}, {kills} kills")
    for (begin, outcome), count in sorted(counts.items()):
        print(f"{begin:28}{outcome:25}{count:6}")

    outcomes = {transfer: outcome for _, outcome, transfer in history if transfer}
    copies = [(Counter(Transfer(*row) for row in server.rows("SELECT * FROM transfers", "level=linearizable")),
               dict(server.rows("SELECT * FROM accounts", "level=linearizable"))) for server in servers]
    for stored, balances in copies:
        assert sum(balances.values()) == ACCOUNTS * BALANCE
        assert [transfer for transfer, times in stored.items() if times != 1] == []
        assert [transfer for transfer, outcome in outcomes.items() if outcome == DONE and transfer not in stored] == []
        assert [(t, outcomes.get(t)) for t in stored if outcomes.get(t) not in {DONE, *IN_DOUBT}] == []
        replayed = dict.fromkeys(range(ACCOUNTS), BALANCE)
        for transfer in stored:
            replayed[transfer.source] -= transfer.amount
            replayed[transfer.target] += transfer.amount
        assert balances == replayed
        assert (stored, balances) == copies[0]
    in_doubt = [transfer in copies[0][0] for transfer, outcome in outcomes.items() if outcome in IN_DOUBT]
    print(f"{sum(in_doubt)} of the {len(in_doubt)} transfers in doubt have committed")
