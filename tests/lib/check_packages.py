"""What only some tests need. tools/check installs it when it is about to run them."""
from collections.abc import Sequence

from check_tiers import Selection

BROWSER = "chromium chromium-driver python3-selenium"
NODE = "tools/dev/fetch-conda node"
STATIC_SQLITE = "tools/dev/fetch-sqlite old current"
LAST_RELEASE = "/usr/bin/python3 -B tests/lib/old_release.py"  # a test would build it too, but others would wait

# Debian's packages, and commands, by suite. The short tier needs only the first table.
SHORT_PACKAGES = {
    "http": "openssl", "guest": "libsqlite3-mod-spatialite", "clients": "libdbd-sqlite3-perl", "changes": "e2fsprogs",
    "cluster": "e2fsprogs", "deploy": "ca-certificates", "run": "busybox-static rsync restic strace xz-utils zstd"}
PACKAGES = {
    "sql": "python3-dev", "faults": "python3-dev", "http": BROWSER, "changes": BROWSER,
    "archive": "libfaketime openssl xz-utils",
    "run": "curl jq libqt5sql5-sqlite python3-dev python3-pyqt5.qtsql s6",
    "applications": "dbconfig-no-thanks libapache2-mod-php puma roundcube-core roundcube-sqlite3 ruby-activerecord "
                    "ruby-railties ruby-sqlite3",
    "clients": "curl default-jdk-headless golang-github-mattn-go-sqlite3-dev golang-go libxerial-sqlite-jdbc-java "
               "python3-aiosqlite python3-django python3-greenlet python3-gunicorn python3-sqlalchemy ruby "
               "ruby-activerecord ruby-sqlite3 uwsgi-core uwsgi-plugin-python3",
    "packages": "aardvark-dns ca-certificates cpio debian-archive-keyring debootstrap e2fsprogs iptables lintian "
                "man-db musl-tools netavark podman podman-compose python3-django python3-gunicorn python3-mypy "
                "python3-pip python3-sqlalchemy qemu-system-arm qemu-user runc systemd-container tcl"}
COMMANDS = {
    "sql": [NODE, STATIC_SQLITE], "faults": [NODE, STATIC_SQLITE], "changes": [NODE],
    "http": ["tools/dev/fetch-promtool"], "archive": ["tools/dev/fetch-s3-tools"],
    "run": ["tools/dev/fetch-conda gitea syncthing", "tools/dev/install-mediawiki", NODE, STATIC_SQLITE, LAST_RELEASE],
    "applications": ["tools/dev/fetch-conda temporal", "tools/dev/install-mailman", "tools/dev/install-orthanc"],
    "deploy": ["tools/dev/install-haproxy", LAST_RELEASE],
    "clients": [NODE, "tools/bench --help"],  # it installs PostgreSQL, Gitea and etcd without leaving them running
    "packages": ["tools/dev/fetch-conda gitea", NODE]}


def _suites(selection: Selection) -> set[str]:
    """Beyond the short tier. "applications" stands for the quiet tests of the suite "run"."""
    if selection.name == "short":
        return set()
    if selection.name == "rest":
        return selection.suites - {"changes", "clients", "deploy", "http"}
    suites = selection.suites | ({"run", "http", "archive"} if "packages" in selection.suites else set())
    return suites | ({"applications"} if "run" in suites else set())


def needed(selections: Sequence[Selection]) -> tuple[list[str], list[str]]:
    """The packages, and the commands. If a command fails, its tests skip, and check_skips.py judges that."""
    suites = sorted({suite for selection in selections for suite in _suites(selection)})
    lists = [SHORT_PACKAGES.get(suite, "") for selection in selections for suite in selection.suites | set(suites)]
    lists += [PACKAGES.get(suite, "") for suite in suites]
    commands = dict.fromkeys(command for suite in suites for command in COMMANDS.get(suite, []))
    return sorted(set(" ".join(lists).split())), list(commands)
