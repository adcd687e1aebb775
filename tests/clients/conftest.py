from pathlib import Path

import pytest

from page import Reader


@pytest.fixture
def reader(box):
    reader = Reader(Path(box.dir))
    try:
        reader.start()
        yield reader
    finally:
        reader.terminal.close()
