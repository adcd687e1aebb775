"""The result of a group, in a form that JSON can hold, and its rendering as Markdown."""
import math
import re
import statistics
import textwrap
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from bars import Chart

PLAIN = "Plain SQLite"
BLOCK = re.compile(r"^<!-- bench (\w+) -->\n.*?^<!-- end -->$", re.MULTILINE | re.DOTALL)


@dataclass
class Report:
    text: str = ""
    tables: list[list[list[str]]] = field(default_factory=list)  # the first row of each is its heading
    errors: list[str] = field(default_factory=list)
    measurements: dict[str, Any] = field(default_factory=dict)  # the numbers behind the tables
    chart: Chart | None = None

    def extend(self, other: "Report") -> None:
        self.tables += other.tables
        self.errors += other.errors
        self.measurements |= other.measurements


def ratio(value: float, base: float) -> float:
    return value / base if base else math.nan


def number(value: float) -> str:
    if math.isnan(value):
        return "none"
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.1f}" if abs(value) >= 10 else f"{value:.2f}"


def with_range(values: Sequence[float]) -> str:
    """The median, the lowest and the highest."""
    return f"{number(statistics.median(values))} ({number(min(values))}–{number(max(values))})"


def network(rtt_ms: float) -> str:
    return f"{rtt_ms:g} ms round trip" if rtt_ms else "loopback"


def markdown(rows: Sequence[Sequence[str]]) -> str:
    """A table that also lines up in a terminal. All columns but the first are aligned to the right."""
    widths = [max(3, *map(len, column)) for column in zip(*rows)]
    rule = ["-" * widths[0]] + ["-" * (width - 1) + ":" for width in widths[1:]]
    return "\n".join(
        "| " + " | ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])]) + " |"
        for row in [rows[0], rule, *rows[1:]])


def render(saved: dict[str, Any], with_chart: bool = False) -> str:
    """`saved` is a Report as a dictionary, with the name of its group."""
    chart = f"![{saved['chart']['title']}]({saved['group']}.svg)" if with_chart and saved["chart"] else ""
    parts = [textwrap.fill(saved["text"], 120), chart, *map(markdown, saved["tables"])]
    return "\n\n".join(filter(None, parts + [f"ERROR: {error}" for error in saved["errors"]]))


def groups_of(page: str) -> list[str]:
    return BLOCK.findall(page)


def fill_page(page: str, results: list[dict[str, Any]]) -> str:
    """Replaces what is between each line `<!-- bench GROUP -->` and the next `<!-- end -->`, if GROUP has a result."""
    texts = {saved["group"]: render(saved, with_chart=True) for saved in results}
    blocks = {group: f"<!-- bench {group} -->\n\n{text}\n\n<!-- end -->" for group, text in texts.items()}
    return BLOCK.sub(lambda found: blocks.get(found[1], found[0]), page)
