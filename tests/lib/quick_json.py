"""json.loads and json.dumps without importing json.

That module imports re and compiles expressions, which takes a quarter of worker.py's start. A check starts thousands of
workers, so they call the C functions behind it directly.
"""
_json = __import__("_json")  # untyped, because the stubs of Debian 12 and 13 differ


class _Options:
    strict = True
    object_hook = object_pairs_hook = None
    parse_float = parse_constant = float
    parse_int = int


def _refuse(value: object) -> None:
    raise TypeError(f"Object of type {type(value).__name__} is not JSON serializable")


_scan = _json.make_scanner(_Options)
_encode = _json.make_encoder(None, _refuse, _json.encode_basestring_ascii, None, ": ", ", ", False, False, True)


def loads(text: str) -> object:
    return _scan(text, 0)[0]


def dumps(value: object) -> str:
    return "".join(_encode(value, 0))
