"""Every feature works with every way in and both shapes of a member, or is refused as the manual's table says."""
import itertools
import re

import pytest

import manual
from matrix_features import ALONE, TOGETHER, Cluster, Everything
from ways_in import WAYS, Refused

SHAPES = ["file", "directory"]
FEATURES = [*ALONE, *TOGETHER]


def refused_cells():
    """The words with which dust refuses, for each (way, shape, feature) in the manual."""
    def names(cell, known):
        listed = list(known) if cell == "any" else cell.replace("`", "").split(", ")
        assert set(listed) <= set(known), cell
        return listed

    text = manual.section((manual.ROOT / "docs" / "limits.md").read_text(), "Features that do not go together")
    return {cell: re.match('"(.+)"', says)[1]
            for features, ways, shapes, says, _ in list(manual.table_rows(text))[2:]
            for cell in itertools.product(names(ways, WAYS), names(shapes, SHAPES), names(features, FEATURES))}


@pytest.fixture(scope="module", params=itertools.product(WAYS, SHAPES), ids="-".join)
def way_and_shape(request):
    return request.param


@pytest.fixture(scope="module")
def everything(way_and_shape):
    way, shape = way_and_shape
    with Everything(WAYS[way], shape) as cluster:
        cluster.form()
        yield cluster


@pytest.fixture
def cluster(request, way_and_shape, feature):
    way, shape = way_and_shape
    if feature in TOGETHER:
        shared = request.getfixturevalue("everything")
        yield shared
        print(shared.log())
        return
    with Cluster(WAYS[way], shape) as own:
        yield own
        print(own.log())


@pytest.mark.parametrize("feature", FEATURES, ids=lambda name: name.replace(" ", "_"))
def test_cell(way_and_shape, feature, cluster):
    check = {**ALONE, **TOGETHER}[feature]
    refusal = refused_cells().get((*way_and_shape, feature))
    if refusal is None:
        check(cluster)
    else:
        with pytest.raises(Refused, match=re.escape(refusal)):
            check(cluster)
