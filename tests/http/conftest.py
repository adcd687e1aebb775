"""Members that serve HTTP, and a browser."""
import pytest

from api import Server, start_cluster
from browser import Page, start_chromium
from proxy import Proxy


@pytest.fixture
def server(box):
    """A cluster of one, with an empty database."""
    return Server(box).up()


@pytest.fixture
def servers(box):
    """A cluster of three. The first one leads, as yet."""
    return start_cluster(box)


@pytest.fixture
def proxy(box):
    with Proxy(box) as running:
        yield running


@pytest.fixture(scope="module")
def chromium():
    browser = start_chromium()
    yield browser
    browser.quit()


@pytest.fixture
def page(chromium):
    """Afterwards, no script may have failed or been blocked. A test can cause failed requests on purpose."""
    tab = Page(chromium)
    yield tab
    errors = [error for error in tab.errors() if "Failed to load resource" not in error]
    chromium.get("about:blank")
    assert errors == []
