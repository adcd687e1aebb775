"""The npm package, with better-sqlite3 and with node:sqlite."""
import json

import pytest

from language_support import VERSION, attempt, check_command, check_failover, failure, only, run
from manual import ROOT
from native_support import assert_archives, assert_http_names_its_libraries, assert_serves_http
from npm_support import add_better_sqlite3, each_driver, needs_npm, npm_install

pytestmark = needs_npm


@pytest.fixture(scope="module")
def project(dist, tmp_path_factory):
    project = npm_install(tmp_path_factory.mktemp("npm") / "my project", only(dist, "sqlite-dust-*.tgz"))
    add_better_sqlite3(project)
    return project


@each_driver
def test_three_members_survive_the_kill_of_the_leader(project, box, driver):
    check_failover(box, ["node", "--no-warnings", project / "member.js", driver])


def test_command(project, box):
    check_command(box, project / "node_modules" / ".bin" / "dust")


def test_the_command_keeps_its_process_id_and_needs_no_path(project):
    dust = project / "node_modules" / ".bin" / "dust"
    script = """PATH=/nowhere exec "$0" run -- /bin/sh -c '/bin/readlink /proc/$2/exe; echo "$1 $bin"' - "a  b" $$"""
    executable, argument = run("sh", "-c", script, dust, env={"bin": "c"}).splitlines()
    assert executable.startswith(f"{project}/node_modules/sqlite-dust/") and executable.endswith("/dust")
    assert argument == "a  b c"


def test_the_command_passes_on_variables_of_any_name(project):
    dust = project / "node_modules" / ".bin" / "dust"
    assert run(dust, "run", "--", "printenv", "app.log-level", env={"app.log-level": "debug"}).strip() == "debug"


def test_archives(project, tmp_path):
    assert_archives(project / "node_modules" / ".bin" / "dust", tmp_path)


def test_http(project, tmp_path):
    assert_serves_http(project / "node_modules" / ".bin" / "dust")
    assert_http_names_its_libraries(project / "node_modules" / ".bin" / "dust", tmp_path)


def test_version_and_licences(project):
    installed = project / "node_modules" / "sqlite-dust"
    assert json.loads((installed / "package.json").read_text())["version"] == VERSION
    assert json.loads((ROOT / "package.json").read_text())["version"] == VERSION, "copy VERSION into package.json"
    assert list(installed.glob("*/licenses/*raft*"))


def test_every_kind_of_import(project):
    assert run("node", "--input-type=module", cwd=project, stdin="""
        import Database from 'better-sqlite3';
        import dust, { load, getLoadablePath } from 'sqlite-dust';
        import * as namespace from 'sqlite-dust';

        for (const loader of [load, dust.load, namespace.load, (db) => db.loadExtension(getLoadablePath())]) {
          const db = new Database(':memory:');
          loader(db);
          console.log(db.prepare('SELECT dust_version()').pluck().get());
        }""") == f"{VERSION}\n" * 4


def test_load_refuses_what_is_not_a_database(project):
    assert "TypeError: load() needs a database" in failure("node", "-e", "require('sqlite-dust').load()", cwd=project)


def test_options_of_load(project):
    assert run("node", cwd=project, stdin="""
        const assert = require('assert'), { load } = require('sqlite-dust');
        const db = new (require('better-sqlite3'))(':memory:');
        for (const options of [true, 'plain', { plainOffLinux: 'false' }, { plain_off_linux: true }]) {
          assert.throws(() => load(db, options), /^TypeError: .*plainOffLinux: true/);
        }
        [db].forEach(load);
        console.log(load(db), load(db, { plainOffLinux: true }), db.prepare('SELECT dust_version()').pluck().get());
        """) == f"true true {VERSION}\n"


def test_node_sqlite_without_allow_extension(project):
    code = "require('sqlite-dust').load(new (require('node:sqlite').DatabaseSync)(':memory:'))"
    assert "Error: dust cannot be loaded" in failure("node", "-e", code, cwd=project)


def test_types(project, tmp_path):
    installed = attempt("npm", "install", "--prefix", tmp_path, "--no-audit", "--ignore-scripts", "typescript@7",
                        "@types/better-sqlite3@9", "@types/node@26")
    if installed.returncode != 0:
        pytest.skip(f"npm could not install TypeScript: {installed.stderr[-300:]}")
    (tmp_path / "node_modules" / "sqlite-dust").symlink_to(project / "node_modules" / "sqlite-dust")
    (tmp_path / "typed.mts").write_text("""
        import Database from 'better-sqlite3';
        import { DatabaseSync } from 'node:sqlite';
        import dust, { load, getLoadablePath, withLock, LockTimeoutError } from 'sqlite-dust';
        import 'sqlite-dust/register';

        load(new Database('app.db'), { bind: '127.0.0.1:4002', join: ['127.0.0.1:4001'], keyfile: process.env.KEY });
        const text: string = await withLock(new Database(':memory:'), 'job', async (token) => token.toFixed());
        await withLock(new DatabaseSync(':memory:'), 'job', () => {}, { timeout: 0 })
          .catch((error) => error instanceof LockTimeoutError && error.code);
        load(new Database(':memory:'));
        dust.load(new DatabaseSync(':memory:', { allowExtension: true }));
        const path: string = getLoadablePath();
        const loaded: boolean = load(new Database(':memory:'), { plainOffLinux: true });
        [new Database(':memory:')].forEach(load);
        // @ts-expect-error
        load(new Database(':memory:'), { plainOffLinux: 'yes' });
        // @ts-expect-error
        load(path);

        const id: number = await dust.transaction(new Database(':memory:'), (db) => db.prepare('').run().changes);
        const empty: string = await dust.transaction(new DatabaseSync(':memory:'), async () => '', { timeout: 1 });
        for await (const _ of dust.watch(new Database(':memory:'), { signal: AbortSignal.abort() })) break;
        const after = (error: unknown) => error instanceof dust.UnknownOutcomeError && error.after > 0;
        """)
    assert run(tmp_path / "node_modules" / ".bin" / "tsc", "--strict", "--noEmit", "--skipLibCheck", "--module",
               "nodenext", "typed.mts", cwd=tmp_path) == ""
