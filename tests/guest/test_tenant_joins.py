"""With a pattern such as tenants/*/app.db, one tenant's file never joins as another's."""
import os

from cluster import address


def program(box, machine, tenant, own, pattern="*", **more):
    os.makedirs(box.path("%s/tenants/%s" % (machine, tenant)))
    env = {"DUST_DB": box.path("%s/tenants/%s/app.db" % (machine, pattern)), "DUST_BIND": own, **more}
    return box.worker(env=env), box.path("%s/tenants/%s/app.db" % (machine, tenant))


def begin(box, pattern="*"):
    own = address()
    first, path = program(box, "a", "ann", own, pattern)
    first.open(path)
    first.sql("CREATE TABLE of_ann(x)")
    return own


def tables(worker, path):
    worker.open(path)
    names = worker.sql("SELECT name FROM sqlite_master")
    worker.close()
    return names


def test_another_tenant_gets_a_database_of_its_own(box):
    second, path = program(box, "b", "bob", address(), DUST_JOIN=begin(box))
    assert tables(second, path) == []
    assert tables(second, box.path("b/tenants/ann/app.db")) == [("of_ann",)]


def test_it_is_refused_if_the_leader_has_no_pattern(box):
    leader = begin(box, "ann")
    second, path = program(box, "b", "bob", address(), DUST_JOIN=leader)
    assert "does not match the cluster's first database" in second.open_error(path).text
    assert tables(*program(box, "c", "ann", address(), DUST_JOIN=leader)) == [("of_ann",)]


def test_a_tenant_beside_a_member_is_added_to_it(box):
    leader = begin(box)
    assert tables(*program(box, "a", "bob", address(), DUST_JOIN=leader)) == []
    assert os.path.exists(box.path("a/tenants/bob/app.db-dust"))
    assert not os.path.exists(box.path("a/tenants/bob/app.db-dust/member"))
