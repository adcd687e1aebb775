"""This suite's tests, in a program that has its own SQLite and runs under `dust run`, in WAL mode.

The tests of all other files are imported, and get a member whose connections are in such a program. LEFT_OUT names
those that cannot run there. A test that passes on a plain file and fails here has found a defect, and is not left out.
test_through_view_rollback.py and test_through_view_old.py run the same tests with another JOURNAL and AGE."""
import importlib
from pathlib import Path

import pytest

import cluster
import same
import seeds
import static_sqlite

WAL, ROLLBACK = "wal", "delete"
BOTH = (WAL, ROLLBACK)
AGE, JOURNAL = "current", WAL

# For each reason: the modes in which it holds, and the tests. NAME[VALUE] is only the cases with that parameter.
LEFT_OUT = {
    "It loads the extension, or tests how that opens a file.": (BOTH, [
        "test_open_before_dust_is_loaded", "test_taken_over_beside_a_checkpoint",
        "test_memory_map_from_before_it_was_a_member", "test_load_once_more_after_an_attach_that_failed",
        "test_load_where_a_function_is_in_the_way", "test_without_the_automatic_extension",
        "test_exclusive_before_dust_is_loaded", "test_a_schema_that_was_read_before_dust_was_loaded",
        "test_opened_by_another_name", "test_another_folder_that_cannot_be_looked_into", "test_opened_while_it_leaves",
    ]),
    "The program calls dust_start, dust_join or dust_leave, which it lacks.": (BOTH, [
        "test_open_before_it_was_a_member", "test_a_plain_connection_finds_what_a_checkpoint_has_left",
        "test_errors_that_are_cut", "test_main_and_attached", "test_what_was_cut_short", "test_odd_paths",
        "test_two_members_in_one_process", "test_kill_while_it_starts", "test_a_start_that_fails_gives_up_nobodys_lock",
        "test_leave", "test_leave_while_a_plain_program_reads", "test_leave_while_others_are_in_transactions",
        "test_what_is_rolled_back_after_leaving_is_nobody_elses", "test_leave_while_it_is_copied",
        "test_left_with_a_folder_that_cannot_be_removed", "test_opened_while_this_process_makes_it_leave",
        "test_the_lock_of_a_joiner_is_its_descriptors", "test_exclusive_before_it_is_a_member",
    ]),
    "It reads the SQL in dust_log, and the view records none.": (BOTH, [
        "test_failed_statements_are_left_out", "test_rollback_to_takes_statements_out",
        "test_where_errors_are_not_seen_only_writes_that_changed_no_row_are_left_out",
    ]),
    "It tests other functions of dust, which the program lacks.": (BOTH, [
        "test_functions_of_the_programs_own", "test_interrupt_a_wait", "test_stored_sql_writes_no_file",
        "test_a_replicated_schema_does_not_change_the_cluster", "test_the_programs_own_statement_works",
        "test_an_own_call_works_while_other_statements_are_unfinished",
        "test_a_function_of_the_program_may_call_unless_stored_sql_can_be_behind_it",
        "test_members_are_removed_by_a_query",
    ]),
    "It needs dust's URI parameters or PRAGMAs, or that dust refuses one of SQLite's. The view sees neither.": (BOTH, [
        "test_consistency_in_the_uri", "test_consistency", "test_no_reading_without_a_snapshot",
        "test_a_refused_commit", "test_an_unknown_outcome", "test_no_journal_by_way_of_another_database",
        "test_without_the_hook_a_refused_commit_stays_open_and_fails_again",
        "test_a_named_rollback_to_a_savepoint_leaves_no_transaction_of_dusts_open",
        "test_other_statements_do_not_end_the_loss", "test_a_program_that_knows_of_the_loss_goes_on",
        "test_a_loop_of_commits_never_succeeds", "test_the_next_user_of_a_pooled_connection_is_the_last_to_fail",
    ]),
    "It tests transactions=auto, which works inside the program's SQLite.": (BOTH, [
        "test_a_write_follows_only_what_still_holds", "test_a_blob_that_was_missing_during_a_query_counts_as_read",
        "test_a_callback_that_stops_the_extra_statements_loses_no_update",
        "test_an_unfinished_query_of_a_temporary_table_keeps_the_snapshot_after_the_transaction",
        "test_a_full_text_query_that_sqlite_prepares_again_does_not_fail",
        "test_after_a_refusal_the_query_takes_the_lock_first", "test_a_rare_refusal_is_borne_but_not_two_in_a_row",
        "test_a_migration_that_reads_a_pragma_gets_the_lock_on_its_retry",
        "test_a_trace_callback_that_is_set_midway_never_shows_an_old_snapshot_later",
        "test_interleaved_transactions_are_serializable",
        "test_the_lock_is_free_as_soon_as_a_rollback_has_returned",
        "test_writing_only_other_databases_neither_takes_nor_needs_the_lock",
        "test_a_write_after_a_temporary_one_follows_only_what_still_holds",
        "test_a_refusal_after_a_temporary_write_makes_the_query_take_the_lock",
        "test_a_trace_callback_that_is_set_midway_never_gives_the_transaction_another_snapshot",
        "test_an_unfinished_statement_does_not_cost_the_snapshot",
        "test_equal_rows_do_not_vouch_for_another_read_of_the_same_page",
        "test_a_query_that_failed_does_not_count_as_one_without_rows",
        "test_a_name_that_is_hidden_behind_a_view_does_not_hide_a_change", "test_the_whole_of_a_text_is_compared",
        "test_parameters_that_were_cleared_are_not_taken_for_the_querys",
        "test_a_query_of_many_pages_moves_and_writes_on_the_head",
        "test_a_restore_into_a_transaction_that_has_read_is_refused",
    ]),
    "It tests transactions=immediate, which works inside the program's SQLite.": (BOTH, [
        "test_concurrent_transactions_that_read_first_all_succeed", "test_a_read_waits_for_a_slow_commit_before_it",
        "test_the_lock_lasts_from_the_first_read_to_the_end",
        "test_commit_releases_the_lock_while_a_query_is_unfinished",
        "test_a_read_that_cannot_get_the_lock_fails_and_can_be_retried", "test_readers_that_cannot_write_take_no_lock",
        "test_the_member_keeps_both_options_and_a_backup_takes_no_lock", "test_defaults_and_bad_values",
    ]),
    "It tests the SQL in the log, which comes from dust's statement hook.": (BOTH, [
        "test_a_restore_is_named", "test_other_transactions_without_sql_are_not_taken_for_one",
    ]),
    "It starts its own program, also in the view.": (BOTH, ["test_random_programs"]),
    "It needs the program itself to be the member's host or client.": (BOTH, [
        "test_attached_program_with_a_long_name", "test_replaced_while_it_runs",
    ]),
    "Plain SQLite says SQLITE_BUSY here, not SQLITE_BUSY_SNAPSHOT.": (BOTH, ["test_an_old_snapshot_does_not_wait"]),
    "A reader under another `dust run` does not lock a writer out, as one of a plain file does.": ([ROLLBACK], [
        "test_same_in_several_processes",
    ]),
    "It needs the extension to ignore locking_mode=EXCLUSIVE. On a plain file, that locks the others out.": (BOTH, [
        "test_answers[locking_mode=EXCLUSIVE]", "test_exclusive_by_way_of_another_database", "test_exclusive_and_large",
    ]),
    "It reads beside a commit or BEGIN EXCLUSIVE, which a plain file allows only in WAL mode.": ([ROLLBACK], [
        "test_vacuum", "test_what_writes_elsewhere_holds_up_no_writer", "test_snapshot_is_stable",
        "test_write_after_read_on_an_old_snapshot", "test_readers_while_a_writer_is_at_it",
    ]),
    "It expects the journal mode to be WAL.": ([ROLLBACK], [
        "test_answers[journal_mode]", "test_answers[journal_mode=nonsense]", "test_marks_are_hidden",
    ]),
}
# The old SQLite runs only these files, without what uses RETURNING, STRICT or DROP COLUMN.
OLD_MODULES = {"test_isolation", "test_kinds", "test_model", "test_transactions", __name__}
CURRENT_ONLY = {"test_returning_and_upsert", "test_statement_that_is_not_finished", "test_all_kinds_in_one_database",
                "test_kind[strict_generated_partial]", "test_kind[alters]"}
REWRITTEN = {"test_same"}  # below

MODULES = [importlib.import_module(path.stem) for path in sorted(Path(__file__).parent.glob("test_*.py"))
           if not path.stem.startswith(__name__)]
TESTS = [(name, test) for module in MODULES for name, test in vars(module).items() if name.startswith("test_")]


def left_out_in(mode):
    return {name for modes, names in LEFT_OUT.values() if mode in modes for name in names}


NEVER_RUN = left_out_in(WAL) & left_out_in(ROLLBACK)
globals().update({name: test for name, test in TESTS if name not in NEVER_RUN | REWRITTEN})


def names_of(name, values):
    return {name, *("%s[%s]" % (name, getattr(value, "__name__", value)) for value in values)}


def leaves_out(item):
    """conftest.py asks this of each case."""
    names = names_of(item.originalname, item.callspec.params.values() if hasattr(item, "callspec") else [])
    if item.module.AGE == "old" and (item.function.__module__ not in OLD_MODULES or names & CURRENT_ONLY):
        return True
    return bool(names & left_out_in(item.module.JOURNAL))


class Viewed(cluster.Member):
    """An ordinary client is the member's host. It starts and ends with the program, and answers the dust_ functions."""

    def __init__(self, box, name, age, mode, trace=False):
        self.host = cluster.Member(box, name + "-host", path=box.path(name + ".db"))
        self.path, self.address = self.host.path, self.host.address
        self.box, self.name, self.age, self.mode, self.trace = box, name, age, mode, trace

    def launch(self, program, name):
        """Starts the Worker under a `dust run` of its own. The journal mode outlasts the connection that sets it."""
        cluster.Worker.__init__(program, self.box, name, load=False, prefix=static_sqlite.view_of(self.path),
                                python=static_sqlite.python(self.age))
        program.open(self.path, conn="mode")
        assert program.one("PRAGMA journal_mode = " + self.mode, conn="mode") == self.mode
        program.close("mode")
        return program

    def create(self):
        self.host.create()
        return self.launch(self, self.name).again()

    def restart(self):
        self.host.restart()
        return self.launch(self, self.name).again()

    def sql(self, sql, *params, **args):
        return self.host.sql(sql, *params) if "dust_" in sql else super().sql(sql, *params, **args)

    def kill9(self):
        super().kill9()
        self.host.kill9()

    def end(self, timeout=60.0):
        return super().end(timeout) or self.host.end(timeout)


@pytest.fixture
def age(request):
    return request.module.AGE


@pytest.fixture
def journal(request):
    return request.module.JOURNAL


@pytest.fixture
def box(box, age, journal):
    """Its members are Viewed, and a further worker is a second such program on the last of them."""
    members = []

    def member(name, **args):
        members.append(Viewed(box, name, age, journal, **args))
        return members[-1]

    box.member = member
    box.worker = lambda name: members[-1].launch(cluster.Worker.__new__(cluster.Worker), name)
    return box


@pytest.fixture
def two(box):
    """Without dust's statement hook, which no such program has."""
    m = box.member("m", trace=True).create()
    m.script("CREATE TABLE t(id INTEGER PRIMARY KEY, x); INSERT INTO t(x) VALUES(0)")
    return m.again(conn="two")


@pytest.fixture
def beside(box):
    m = box.member("m", trace=True).create()
    m.sql("CREATE TABLE t(x)")
    m.open(box.path("plain.db"), conn="p", trace=True, timeout=0.3)
    return m


def test_every_test_runs_or_is_named():
    """A test could be lost to another of the same name, and the table could name what is gone."""
    names = [name for name, _ in TESTS]
    assert sorted(names) == sorted(set(names))
    assert [name for name, test in TESTS if globals().get(name) is not test and name not in NEVER_RUN | REWRITTEN] == []
    known = {name for name in globals() if name.startswith("test_")}
    for name, test in TESTS:
        marks = [mark for mark in getattr(test, "pytestmark", []) if mark.name == "parametrize"]
        cases = [case for mark in marks for case in mark.args[1]]
        known |= names_of(name, [value for case in cases for value in (case if isinstance(case, tuple) else [case])])
    assert (left_out_in(WAL) | left_out_in(ROLLBACK) | CURRENT_ONLY | REWRITTEN) - known == set()


def test_the_program_has_its_own_sqlite(m, age, journal):
    assert m.one("SELECT sqlite_version()") == {"old": "3.31.1", "current": "3.55.0"}[age]
    mapped = m.py("result = open('/proc/self/maps').read()")
    assert "libsqlite3" not in mapped and "libdust.so" not in mapped
    m.sql("CREATE TABLE t AS SELECT 7")
    assert m.host.one("SELECT * FROM t") == 7
    assert m.one("PRAGMA journal_mode") == journal


@pytest.mark.parametrize("seed", [1, 5, 6, 12][:cluster.scaled(4)])
def test_same(box, age, journal, seed):
    same.Run(box, seeds.draw(seed), view=age, journal_mode=journal).run(300)


@pytest.mark.parametrize("processes, seed", [(2, 1), (3, 2), (2, 0), (3, 3)][:cluster.scaled(4, 2)])
def test_same_in_several_processes(box, age, processes, seed):
    same.Run(box, seeds.draw(seed), processes, restarts=2, view=age).run(300)
