"""`npm install` from a git URL, which builds the library from source."""
import shutil

import pytest

from language_support import check_command, check_failover, failure, git_repository, without_libraries
from native_support import assert_serves_http
from npm_support import add_better_sqlite3, each_driver, needs_npm, npm_install

pytestmark = needs_npm


@pytest.fixture(scope="module")
def project(tmp_path_factory):
    folder = tmp_path_factory.mktemp("npm-git")
    repository = git_repository(folder / "dust")
    project = npm_install(folder / "project", f"git+file://{repository}")
    shutil.rmtree(repository)
    add_better_sqlite3(project)
    return project


@each_driver
def test_three_members_survive_the_kill_of_the_leader(project, box, driver):
    check_failover(box, ["node", "--no-warnings", project / "member.js", driver])


def test_command(project, box):
    check_command(box, project / "node_modules" / ".bin" / "dust")
    assert_serves_http(project / "node_modules" / ".bin" / "dust")


def test_missing_libraries_are_named(tmp_path):
    said = failure("npm", "install", "--prefix", tmp_path, f"git+file://{git_repository(tmp_path / 'dust')}",
                   cwd=tmp_path, env=without_libraries(tmp_path))
    assert "sudo apt-get install libsqlite3-dev libraft-dev" in said
