"""What earlier releases have stored: the fixtures in tests/stored/, whose README describes them."""
import json
import subprocess
from pathlib import Path
from typing import Any

FOLDER = Path(__file__).resolve().parents[1] / "stored"


def number_of(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")))


def path_of(version: str) -> Path:
    return FOLDER / f"{version}.tar.xz"


def versions(since: str = "0.1.0") -> list[str]:
    found = [path.name.removesuffix(".tar.xz") for path in FOLDER.glob("*.tar.xz")]
    return sorted((version for version in found if number_of(version) >= number_of(since)), key=number_of)


def unpack(version: str, scene: str, folder: str) -> Any:
    """Returns the scene's facts. Its members have fixed ports, so a test that starts one needs `only_loopback`."""
    subprocess.run(["tar", "--extract", "--preserve-permissions", "--no-same-owner", "--warning=no-timestamp",
                    "--strip-components=1", "--file", path_of(version), "--directory", folder, scene], check=True)
    return json.loads(Path(folder, "facts.json").read_text())
