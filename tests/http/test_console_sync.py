"""The files of `dust run --files` in the console and the metrics."""
import os
from pathlib import Path

from api import DUST
from cluster import Process


def test_their_count_size_lag_and_findings(box, page, server):
    page.open(server)
    page.wait_for("#health", "Healthy")
    assert "dust_files" not in server.get("/metrics").text
    uploads, aside = Path(box.path("uploads")), Path(server.path).with_name(".set-aside-dust")
    for folder in (uploads, aside):
        folder.mkdir()
        (folder / os.fsdecode(b"<b>caf\xe9")).write_bytes(bytes(2048))
    Process(box, [DUST, "run", "--db", server.path, "--lock", "app", "--files", str(uploads), "--", "cat"])
    page.wait_for("#files", "1 file, no lag")
    page.wait_for("#files", "2 KiB")
    page.wait_for("#advice", "<b>caf")
    samples = dict(line.split() for line in server.get("/metrics").text.splitlines() if line.startswith("dust_files"))
    assert float(samples.pop("dust_files_lag_seconds")) >= 0
    assert samples == {"dust_files": "1", "dust_files_bytes": "2048"}
