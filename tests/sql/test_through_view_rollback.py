"""The tests of test_through_view.py, with a rollback journal."""
import test_through_view

globals().update({name: value for name, value in vars(test_through_view).items() if not name.startswith("_")})
JOURNAL = test_through_view.ROLLBACK
