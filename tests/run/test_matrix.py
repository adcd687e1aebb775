"""Every feature works with every way in and each shape of a member, or is refused as the manual's table says."""
import concurrent.futures
import contextlib
import itertools
import re

import pytest

import manual
from matrix_features import ALONE, ALONE_UNDER_DATA, TOGETHER, Cluster, Everything
from ways_in import WAYS, WAYS_UNDER_DATA, Refused

SHAPES = ["file", "directory", "data"]
# Only `dust run` has --data. With --db, each of its two ways takes one of the other shapes.
COLUMNS = [*itertools.product(["extension", "HTTP"], ["file", "directory"]),
           ("preloaded", "data"), ("view", "data"), ("preloaded", "file"), ("view", "directory")]
FEATURES = [*ALONE, *TOGETHER]
# For the words with which dust refuses: (ways, shapes, features).
REFUSALS = {
    "it runs no program": [(["HTTP"], SHAPES, ["lock"])],
    "has no effect on HTTP requests": [(["HTTP"], SHAPES, ["local"])],
    "has no effect on a program with its own SQLite": [(["view"], SHAPES, ["auto"])],
    "first database": [(list(WAYS), ["file"], ["dust drop", "dust rename"]),
                       (["extension", "HTTP"], ["file"], ["drop"]),
                       (["extension"], ["file"], ["rename"])],
    "SQL over HTTP cannot administer the cluster": [(["HTTP"], SHAPES, ["rename"])],
}


def refused_cells():
    """The words with which dust refuses, for each (way, shape, feature). The manual has to list the same ones."""
    text = manual.section((manual.ROOT / "docs" / "limits.md").read_text(), "Features that do not go together")
    assert [re.match('"(.+)"', says)[1] for _, says, _ in list(manual.table_rows(text))[2:]] == list(REFUSALS)
    cells = {cell: says for says, groups in REFUSALS.items() for group in groups for cell in itertools.product(*group)}
    assert set(cells) <= set(itertools.product(WAYS, SHAPES, FEATURES))
    return cells


def machine_class(way, shape):
    return WAYS_UNDER_DATA[way] if shape == "data" else WAYS[way]


@pytest.fixture(scope="module", params=COLUMNS, ids="-".join)
def way_and_shape(request):
    return request.param


@pytest.fixture(scope="module")
def everything(way_and_shape):
    way, shape = way_and_shape
    with Everything(machine_class(way, shape), shape) as cluster:
        with cluster.logs_on_failure():
            cluster.form()
        yield cluster


@pytest.fixture(scope="module")
def alone(request, way_and_shape):
    """The selected cells with a cluster of their own. They mostly wait for timers, so they run side by side."""
    def run(feature):
        with Cluster(machine_class(way, shape), shape) as cluster, cluster.logs_on_failure():
            features[feature](cluster)

    way, shape = way_and_shape
    features = ALONE_UNDER_DATA if shape == "data" else ALONE
    cells = [item.callspec.params for item in request.session.items if item.module is request.module]
    selected = [cell["feature"] for cell in cells if cell["way_and_shape"] == way_and_shape]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        yield {feature: pool.submit(run, feature) for feature in selected if feature in ALONE}


@pytest.mark.short("view-directory-undo", "preloaded-file-auto")
@pytest.mark.parametrize("feature", FEATURES, ids=lambda name: name.replace(" ", "_"))
def test_cell(request, way_and_shape, feature, alone):
    refusal = refused_cells().get((*way_and_shape, feature))
    with contextlib.nullcontext() if refusal is None else pytest.raises(Refused, match=re.escape(refusal)):
        if feature in ALONE:
            alone[feature].result()
        else:
            cluster = request.getfixturevalue("everything")
            with cluster.logs_on_failure():
                TOGETHER[feature](cluster)
