"""The tests that cannot run if DUST_COMMAND names the static command. tests/packages/test_static.py runs all others.

A test that fails with the static command for any other reason has found a defect, and is not left out."""
import functools
import os
import subprocess

from cluster import DUST

# For each reason, the tests: FILE, FILE::NAME, or FILE::NAME[PART] for the cases with that part in their id.
LEFT_OUT = {
    "It preloads a library into the command, to set its clock or to slow its disk.": [
        "archive/test_wrong_clocks.py",
        "archive/test_worst_days.py",
        "archive/test_renames.py::test_a_snapshot_begins_although_each_listing_meets_a_rename",
        "archive/test_renames.py::test_a_snapshot_follows_a_database_that_is_renamed_while_it_is_opened",
        "archive/test_renames.py::test_a_snapshot_follows_a_database_that_is_renamed_between_two_of_its_pieces",
        "run/test_sync.py::test_an_offer_that_arrives_during_the_comparison_counts",
        "run/test_file_order.py::test_a_commit_succeeds_if_the_disk_fills_before_sqlite_has_ended_its_journal",
        "archive/test_generations.py::test_a_lost_member_that_comes_back_does_not_take_the_archive_back",
        "archive/test_generations.py::"
        "test_a_copy_does_not_expire_a_generation_that_had_no_time_to_record_its_retention",
        "archive/test_generations.py::test_a_generation_stays_as_long_as_one_before_it",
        "archive/test_generations.py::test_the_age_of_a_copy_is_not_taken_for_the_end_of_its_original",
        "archive/test_generations.py::test_generations_expire_although_none_of_them_gets_old",
        "archive/test_generations.py::test_a_generation_whose_log_begins_under_a_slow_clock_is_not_trusted",
        "archive/test_restore_if_empty.py::test_the_wait_for_a_thread_does_not_depend_on_the_wall_clock",
        "run/test_remedies.py::test_remedy[archive_starting]",
        "run/test_remedies.py::test_remedy[catching_up]",
        "run/test_remedies.py::test_remedy[clock]",
        "run/test_remedies.py::test_remedy[feed_behind]",
        "run/test_remedies.py::test_remedy[member_slow]",
        "run/test_remedies.py::test_remedy[no_read_lease]",
        "run/test_supervision.py::test_the_lock_leaves_a_slow_disk",
        "run/test_pause_directory.py::test_a_failure_at_any_step_leaves_no_mixture",
        "run/test_sync_barrier.py",
        "run/test_sync_doctor.py::test_a_holder_whose_disk_fails",
        "run/test_sync_flushes.py::test_a_flush_has_an_appenders_edit_in_the_middle_of_its_file",
        "run/test_sync_flushes.py::test_sync_waits_although_no_descriptor_is_left",
        "run/test_sync_flushes.py::test_many_flushes_that_wait_hold_up_no_other_call_in_the_view",
        "run/test_progress.py::test_the_first_storing_of_files",
        "run/test_progress.py::test_the_writing_out_of_files_after_a_join_and_in_a_restore",
    ],
    "It makes the command load another version of a shared library.": [
        "archive/test_s3_protocol.py::test_the_oldest_libcurl_works",
    ],
    "Its program needs the extension, for the dust_ functions or for options inside its SQLite.": [
        "command/test_run.py::test_shell",
        "command/test_run.py::test_made_members_by_the_environment",
        "command/test_run.py::test_program_that_loads_another_file_of_the_library",
        "run/test_children.py",
        "run/test_matrix.py::test_cell[preloaded]",
        "run/test_other_user.py::test_an_entrypoint_that_empties_the_environment",
        "run/test_refused_writes.py::test_frequent_conflicts_are_named[extension]",
        "run/test_remedies.py::test_remedy[write_conflicts]",
    ],
    "It reads dust's message in the program's own error. With a view, `dust run` prints the message instead.": [
        "run/test_absent.py::test_data_arrives_while_another_file_is_there",
        "run/test_absent.py::test_a_strangers_file_in_a_sticky_directory_gets_nothing",
        "run/test_absent.py::test_a_file_with_a_journal_keeps_its_name",
        "run/test_absent.py::test_a_process_that_keeps_its_hold_fails_the_open",
        "run/test_shared_folder.py::test_otherwise_it_is_refused_the_first_database_there",
    ],
    "It finds a transaction by its SQL, which a view does not record.": [
        "run/test_sync_one_file.py::test_the_point_before_a_transaction_has_the_files_that_it_deleted",
        "run/test_sync_one_file.py::test_the_point_before_a_transaction_keeps_other_transactions_and_the_first_files",
    ],
    "It kills the process that watches a written file. With a view, that is a thread of `dust run`.": [
        "run/test_file_order.py::test_the_watcher_dies",
    ],
    "It makes a flush fail inside the program. With a view, `dust run` sends the request for it.": [
        "run/test_sync_flushes.py::test_a_flush_that_cannot_be_sent_for_lack_of_descriptors_fails",
        "run/test_sync_flushes.py::test_no_flush_of_the_program_passes_once_dust_run_has_died",
    ],
    "It gives the program an old lock token in a variable. A view has the token itself.": [
        "run/test_file_calls.py::test_a_program_that_has_lost_its_lock_changes_nothing",
        "run/test_several.py::test_a_lost_lock_fences_every_file",
    ],
    "It tests what dust says of a program that libdust-run.so cannot reach. The view reaches it.": [
        "command/test_run.py::test_what_cannot_be_run",
        "run/test_foreground.py::test_without_the_filter_the_write_of_another_sqlite_fails",
        "run/test_foreground.py::test_without_the_filter_a_static_writer_is_stopped",
        "run/test_without_library.py::test_an_old_sqlite_opens_only_other_files",
    ],
}
ENTRIES = {entry for entries in LEFT_OUT.values() for entry in entries}


@functools.cache
def is_static() -> bool:
    return "DUST_COMMAND" in os.environ and b"INTERP" not in subprocess.check_output(["readelf", "-l", DUST])


def entries_of(file: str, case: str) -> set[str]:
    """Those that name this case of a test. `file` is relative to tests/."""
    name, _, parameters = case.removesuffix("]").partition("[")
    parts = [parameters, *parameters.split("-")]
    return ENTRIES & {file, f"{file}::{name}", *(f"{file}::{name}[{part}]" for part in parts)}
