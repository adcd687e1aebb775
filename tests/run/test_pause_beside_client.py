"""A pause beside a client process that has closed its last connection, and keeps its attachment."""
import shutil

import pytest

import tool
from cluster import Worker
from data_machines import DataSite, make_database

pytestmark = pytest.mark.second


def test_a_kept_attachment_neither_delays_a_pause_nor_hides_its_changes(box):
    with DataSite(box, 1) as site:
        m = site.start()
        m.commit()
        path = str(m.data / "app.db")
        client = Worker(box, "client")
        client.open(path)
        client.close()
        client.freeze()
        tool.run("pause", str(m.data))
        make_database(m.folder / "other.db", "put back")
        shutil.copyfile(m.folder / "other.db", path)
        tool.run("resume", str(m.data))
        client.thaw()
        client.open(path)
        assert client.sql("SELECT x FROM t") == [("put back",)]
