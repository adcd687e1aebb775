"""A program may pass any ordinary string to xFullPathname, also one at the edge of its memory."""
import pytest

pytestmark = pytest.mark.short

ASK = """
    import ctypes, mmap
    path, edge = arg
    sqlite, libc = ctypes.CDLL("libsqlite3.so.0"), ctypes.CDLL(None)
    pointer, page = ctypes.c_void_p, mmap.PAGESIZE

    class Vfs(ctypes.Structure):
        _fields_ = [("numbers", ctypes.c_int * 3), ("pointers", pointer * 6),
                    ("xFullPathname", ctypes.CFUNCTYPE(ctypes.c_int, pointer, pointer, ctypes.c_int, ctypes.c_char_p))]
    sqlite.sqlite3_vfs_find.restype = ctypes.POINTER(Vfs)
    vfs = sqlite.sqlite3_vfs_find(b"dust")
    memory = mmap.mmap(-1, 3 * page)
    base = ctypes.addressof(ctypes.c_char.from_buffer(memory))
    for guard in (base, base + 2 * page):
        assert libc.mprotect(pointer(guard), ctypes.c_size_t(page), 0) == 0
    result = []
    for slashes in range(8):  # every alignment
        name = b"/" * slashes + path.encode() + bytes(1)
        at = page + slashes if edge == "start" else 2 * page - len(name)
        memory[page:2 * page] = bytes(page)
        memory[at:at + len(name)] = name
        for _ in range(2):
            out = ctypes.create_string_buffer(1024)
            assert vfs.contents.xFullPathname(vfs, base + at, len(out), out) == 0
            result.append(out.value.decode())
"""


@pytest.mark.parametrize("edge", ["start", "end"])
def test_a_name_at_the_edge_of_a_mapping(box, edge):
    m = box.member("a").create()
    for path in (m.path, box.path("plain.db")):
        assert {"/" + name.lstrip("/") for name in m.py(ASK, [path, edge])} == {path}
