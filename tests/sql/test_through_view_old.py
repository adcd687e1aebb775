"""The tests of test_through_view.py, on the oldest SQLite that the view supports."""
import pytest

import test_through_view

pytestmark = pytest.mark.soak(reason="It repeats test_through_view.py with another version of SQLite.")

globals().update({name: value for name, value in vars(test_through_view).items() if not name.startswith("_")})
AGE = "old"
