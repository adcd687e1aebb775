"""Follows docs/clients.md: starts its cluster, and runs its examples as they are written, but on free ports."""
import re
from pathlib import Path

import tool
from cluster import LIB, SLOW, address, child_env, wait_until
from deadline import within
from language_packages import Packages
from manual import ROOT, blocks
from terminal import Terminal

BLOCKS = list(blocks((ROOT / "docs" / "clients.md").read_text()))
CACHE = Path(LIB).parent / "clients"  # what is slow to build, kept from one run to the next
PROMPTLY = 5 * SLOW  # seconds in which a program must exit; a commit that finds no majority takes 10


class Reader:
    """Someone who follows the page, and has started its cluster of two."""

    def __init__(self, directory: Path):
        (directory / "build").symlink_to(Path(LIB).parent)
        self.addresses = {f"127.0.0.1:{port}": address() for port in (4001, 4002, 4003)}
        self.packages = Packages(directory / "packages")
        self.terminal = Terminal(directory, child_env({"TMPDIR": str(directory), "GOCACHE": str(CACHE / "go"),
                                                       **self.packages.environment}))

    def start(self):
        self.follow("Start a cluster")
        self.work = Path(self.terminal.run("pwd\n").output.strip())

    def follow(self, heading: str):
        """Saves the programs under the heading, and runs the commands. Returns the result of the last block."""
        for block in [block for block in BLOCKS if block.heading == heading]:
            text = re.sub(r"127\.0\.0\.1:\d+", lambda match: self.addresses[match[0]], block.text)
            if block.language == "sh":
                result = self.terminal.run(text, timeout=120)
            else:
                (self.work / block.text.splitlines()[0].split()[-1]).write_text(text)
        return result

    def sql(self, member: str, text: str):
        return tool.sql(str(self.work / f"{member}.db"), text)

    def write(self, member: str, text: str):
        tool.run("sql", text, str(self.work / f"{member}.db"))

    def expect_notes(self, expected: list[str]):
        """On member b, which is neither the program's member nor the one that it joined."""
        def notes():
            return [body for body, in self.sql("b", "SELECT body FROM notes ORDER BY id")]
        wait_until("the notes arrive on b", lambda: len(notes()) >= len(expected), 20)
        assert notes() == expected

    def check_example(self, heading: str, note: str):
        """Runs the example twice: it joins the cluster, and then it returns to a cluster that has moved on."""
        joining = self.follow(heading)
        assert joining.output == "from a\n"
        within(joining.quiet_seconds, PROMPTLY)
        self.expect_notes(["from a", note])
        members = {address for address, in self.sql("a", "SELECT address FROM dust_members")}
        assert members == set(self.addresses.values())

        self.write("b", "INSERT INTO notes(body) VALUES('from b')")
        returning = self.follow(heading)
        assert returning.output == "from b\n"
        within(returning.quiet_seconds, PROMPTLY)
        self.expect_notes(["from a", note, "from b", note])

        self.follow("Clean up")
        assert not self.work.exists()
