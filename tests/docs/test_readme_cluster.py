"""The README's snippets for the shell, Python and C, each in a terminal of its own. Only the ports are changed."""
import contextlib
import re
from pathlib import Path

import pytest

from cluster import LIB, address
from manual import README, ROOT, blocks, section, table_rows
from pseudo_terminal import Terminal

LANGUAGES = ["shell", "Python", "C"]


class Snippets:
    def __init__(self, directory, stack):
        self.directory, self.stack, self.terminals = directory, stack, {}
        self.addresses = {f"127.0.0.1:{port}": address() for port in (4001, 4002, 4003)}
        texts = [block.text for block in blocks(README.read_text()) if block.heading == "As a SQLite extension"]
        self.texts = dict(zip(LANGUAGES, texts, strict=True))

    def paste(self, language):
        text = re.sub(r"127\.0\.0\.1:\d+", lambda found: self.addresses[found[0]], self.texts[language])
        self.terminals[language] = self.stack.enter_context(Terminal(["bash", "-c", text], self.directory))
        return self.sql(language)

    def sql(self, language, *statements):
        for statement in (*statements, "SELECT upper('answered')"):
            self.terminals[language].type(
                f'db.execute("{statement}").fetchall()' if language == "Python" else statement + ";")
        return self.terminals[language].read_until("ANSWERED")

    def notes(self, language):
        shown = self.sql(language, "PRAGMA dust_consistency=linearizable", "SELECT body FROM notes")
        return re.findall(r"(?:from|later) \w+", shown)


@pytest.fixture
def snippets(box):
    checkout = Path(box.dir)
    (checkout / "build").symlink_to(Path(LIB).parent)
    (checkout / "ext").symlink_to(ROOT / "ext")
    with contextlib.ExitStack() as stack:
        pasted = Snippets(checkout, stack)
        for language, own in zip(LANGUAGES, pasted.addresses.values()):
            shown = pasted.paste(language)
            assert own in shown and "rror" not in shown
        yield pasted


@pytest.mark.parametrize("victim", LANGUAGES)
def test_the_snippets_form_a_cluster_that_survives_any_one(snippets, victim):
    written = [f"from {language}" for language in LANGUAGES]
    for language, note in zip(LANGUAGES, written):
        snippets.sql(language, f"INSERT INTO notes VALUES('{note}')")

    snippets.terminals[victim].kill()
    for language in [language for language in LANGUAGES if language != victim]:
        assert snippets.notes(language) == written
        written.append(f"later {language}")
        snippets.sql(language, f"INSERT INTO notes VALUES('{written[-1]}')")

    snippets.paste(victim)
    assert snippets.notes(victim) == written


@pytest.mark.parametrize("language", ["C", "Python"])
def test_the_manual_shows_how_to_get_the_cause(snippets, language):
    rows = dict(table_rows(section((ROOT / "docs" / "extension.md").read_text(), "The cause of an error")))
    for other in set(LANGUAGES) - {language}:
        snippets.terminals[other].kill()

    shown = snippets.sql(language, "PRAGMA busy_timeout=2000", "INSERT INTO notes VALUES(1)")
    assert re.search("database is locked|disk I/O error", shown)
    assert "majority" not in shown, "the library prints only in the shell"
    assert "majority" in snippets.sql(language, re.search('"(SELECT .*)"', rows[language])[1])
