"""Members learn each other's HTTP address, and forget it again. Also dust_histograms, which /metrics reads."""
import time

import pytest

from cluster import wait_until


def urls(m):
    return dict(m.sql("SELECT address, http FROM dust_members WHERE http NOT NULL"))


def url_of(m):
    return "http://%s.example:8080" % m.name


def wait_for_urls(announcing, viewers):
    """Renew the URLs, as a server does, until the viewers show exactly those."""
    expected = {m.address: url_of(m) for m in announcing}

    def shown():
        for m in announcing:
            m.one("SELECT dust_advertise_http(?)", url_of(m))
        return all(urls(m) == expected for m in viewers)

    wait_until("the URLs are %s" % expected, shown)


@pytest.mark.sanitize
@pytest.mark.parametrize("key", [False, True], ids=["plain", "key"])
def test_every_member_learns_the_urls(box, key):
    if key:
        box.make_key()
    a, b, c = members = box.cluster(3)
    assert [urls(m) for m in members] == [{}, {}, {}]
    wait_for_urls(members, members)
    d = box.member("d").join(a)
    a.one("SELECT dust_demote(?)", d.id())
    box.settle(a, b, c, d)
    index = a.index()
    wait_for_urls([a, b, c, d], [a, b, c, d])
    assert a.index() == index

    b.one("SELECT dust_advertise_http(NULL)")
    assert b.address not in urls(b)
    wait_for_urls([a, c, d], [a, b, c, d])

    a.kill9()
    box.leader(b, c)
    a.restart()
    wait_for_urls([b, c, d], [a, b, c, d])


def test_urls_expire(box):
    """That of a member that has died, and that of a client process that has."""
    a, b, c = box.cluster(3)
    client = box.member("client", path=b.path).again()

    def shown():
        client.one("SELECT dust_advertise_http('https://[::1]:443/b')")
        c.one("SELECT dust_advertise_http(?)", url_of(c))
        return urls(a) == urls(client) == {b.address: "https://[::1]:443/b", c.address: url_of(c)}

    wait_until("both are shown", shown)
    client.kill9()
    c.kill9()
    wait_for_urls([a], [a, b])


def test_urls_stay_without_a_leader(box):
    a, b = box.cluster(2)
    c = box.member("c").join(a)
    a.one("SELECT dust_demote(?)", c.id())
    wait_for_urls([b], [c])
    wait_for_urls([b, c], [b, c])
    a.kill9()
    for m in (b, c):
        m.sql("PRAGMA dust_consistency=stale")
    wait_until("no leader", lambda: b.one("SELECT dust_leader()") is None)
    lifetime_ends = time.monotonic() + 5.5

    def has_outlasted():
        assert urls(b).get(c.address) == url_of(c) and urls(c).get(b.address) == url_of(b)
        return time.monotonic() > lifetime_ends

    wait_until("a URL's lifetime has passed", has_outlasted)


def test_bad_urls_are_refused(box):
    a = box.member("a").create()
    longest = "http://" + "h" * 292
    for bad in ["h:80", "ftp://h", "http://", "http:///x", "http://:80", "http://u:p@h", "http://h?x",
                "http://h\r\nA: b", "http://h i", "http://é", "http://<h>", longest + "h", 80]:
        a.one("SELECT dust_advertise_http(?)", longest)
        assert "dust_advertise_http(url): expected" in a.error("SELECT dust_advertise_http(?)", bad).text
        assert urls(a) == {a.address: longest}
    a.one("SELECT dust_advertise_http('')")
    assert urls(a) == {}
    a.sql("CREATE VIEW v AS SELECT dust_advertise_http('http://h')")
    assert "unsafe use" in a.error("SELECT * FROM v").text


def test_histograms_agree_with_the_metrics(box):
    a = box.member("a").create()
    a.sql("CREATE TABLE t(x)")
    for i in range(20):
        a.sql("INSERT INTO t VALUES(?)", i)
    client = box.member("client", path=a.path).again()
    metrics = dict(a.sql("SELECT name, value FROM dust_metrics"))
    bounds, counts = zip(*client.sql("SELECT below_us, count FROM dust_histograms WHERE name = 'commit'"))
    assert list(bounds) == [2 ** power for power in range(6, 25)] + [None]
    assert list(counts) == sorted(counts)
    assert counts[-1] == metrics["commit_count"] >= 21
    for bound, count in zip(bounds[:-1], counts):
        assert (count == counts[-1]) == (metrics["commit_us_max"] < bound)
        assert (2 * count >= counts[-1]) == (metrics["commit_us_p50"] < bound)
