"""Services publish their status as named values in the start records."""
import json

from cluster import wait_until
from pause_machines import PauseSite
from settling import settle

FILES = "SELECT member, status FROM dust_starts WHERE kind = 'files' AND state = 'alive'"


def stamps(folder):
    return {path.name: (path.stat().st_ino, path.stat().st_mtime_ns) for path in folder.glob("started?*")}


def test_every_member_has_the_values_and_an_idle_one_writes_none(box):
    with PauseSite(box, 2) as site:
        holder = site.form()
        other = next(m for m in site if m is not holder)
        (holder.data / "added.txt").write_text("new")

        def counts():
            values = [json.loads(status) for _, status in other.rows(FILES)]
            return [(v.get("n_files"), "behind_since_ms" in v) for v in values]
        wait_until("both have three files", lambda: counts() == [("3", False)] * 2)
        settle(site)

        def sent():
            return other.rows("SELECT dust_status('messages_in')")[0][0]

        def is_quiet():
            before, messages = [stamps(m.data / ".member-dust") for m in site], sent()
            wait_until("many messages arrive", lambda: sent() > messages + 40)
            return all(before) and before == [stamps(m.data / ".member-dust") for m in site]
        wait_until("no record is written", is_quiet)
