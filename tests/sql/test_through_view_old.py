"""The tests of test_through_view.py, on the oldest SQLite that the view supports."""
import test_through_view

globals().update({name: value for name, value in vars(test_through_view).items() if not name.startswith("_")})
AGE = "old"
