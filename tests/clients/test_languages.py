"""Each example of docs/clients.md joins a cluster, reads the others' writes, writes, and exits promptly.

C is in test_c.py, and Node.js in test_node.py.
"""
import pytest

from page import BLOCKS

# By test id: the example's heading, and the note that it adds.
EXAMPLES = {
    "shell": ("The sqlite3 shell", "from the shell"),
    "python": ("Python", "from Python"),
    "django": ("Django", "from Django"),
    "sqlalchemy": ("SQLAlchemy", "from SQLAlchemy"),
    "ruby": ("Ruby", "from Ruby"),
    "rails": ("Rails", "from Rails"),
    "php-sqlite3": ("PHP with SQLite3", "from PHP"),
    "php-pdo": ("PHP with PDO", "from PDO"),
    "perl": ("Perl", "from Perl"),
    "go": ("Go", "from Go"),
    "java": ("Java", "from Java"),
}


@pytest.mark.short("shell", "python", "php-sqlite3", "php-pdo", "perl")
@pytest.mark.parametrize("client", EXAMPLES)
def test_example(reader, client):
    reader.check_example(*EXAMPLES[client])


@pytest.mark.short
def test_every_example_on_the_page_is_run():
    elsewhere = {"C", "With the amalgamation", "Node.js", "Start a cluster", "Clean up"}
    tested = {heading for heading, _ in EXAMPLES.values()} | elsewhere
    assert {block.heading for block in BLOCKS} == tested
