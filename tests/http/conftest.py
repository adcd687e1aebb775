"""Members that serve HTTP."""
import pytest

from api import Server, start_cluster


@pytest.fixture
def server(box):
    """A cluster of one, with an empty database."""
    return Server(box).up()


@pytest.fixture
def servers(box):
    """A cluster of three. The first one leads, as yet."""
    return start_cluster(box)
