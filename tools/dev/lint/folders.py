"""The order of the source folders: a file may use only its own folder and those listed before it."""
import os

from tree import Tree

LIST = "tools/dev/lint/folders.txt"


class Folders:
    def __init__(self, tree: Tree) -> None:
        lines = (line.partition("#")[0].strip() for line in (tree.root / LIST).read_text().splitlines())
        self.order = [line.rstrip("/") for line in lines if line]
        self._tops = {folder.split("/")[0] for folder in self.order}

    def governs(self, path: str) -> bool:
        """Whether the file belongs to the library or the tools. Tests may use any folder."""
        return path.split("/")[0] in self._tops

    def folder_of(self, path: str) -> str:
        return os.path.dirname(path)

    def rank(self, path: str) -> int | None:
        """The position of the file's folder, lowest first. None if the folder is not listed."""
        folder = self.folder_of(path)
        return self.order.index(folder) if folder in self.order else None

    def points_upward(self, user: str, used: str) -> bool:
        user_rank, used_rank = self.rank(user), self.rank(used)
        return user_rank is not None and used_rank is not None and used_rank > user_rank

    def explain(self, user: str, used: str) -> str:
        """The second half of a finding about a use that points upward."""
        low, high = self.folder_of(user), self.folder_of(used)
        return (f"{high}/ is above {low}/ in {LIST}. Move what is needed down to {low}/ or lower, "
                f"or let {high}/ pass in a callback")
