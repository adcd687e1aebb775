"""The result of a group, in a form that JSON can hold, and its rendering as Markdown."""
import math
import textwrap
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from bars import Chart


@dataclass
class Report:
    conditions: str
    tables: list[list[list[str]]] = field(default_factory=list)  # the first row of each is its heading
    targets: list[dict[str, Any]] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    measurements: dict[str, Any] = field(default_factory=dict)  # the numbers behind the tables
    chart: Chart | None = None

    def at_least(self, name: str, value: float, target: float, aim: float | None = None) -> None:
        self._add_target(name, value, f"at least {target:.3g}", aim, value >= target)

    def at_most(self, name: str, value: float, target: float, aim: float | None = None) -> None:
        self._add_target(name, value, f"at most {target:.3g}", aim, value <= target)

    def _add_target(self, name: str, value: float, target: str, aim: float | None, reached: bool) -> None:
        self.targets.append({"name": name, "value": value if math.isfinite(value) else None, "target": target,
                             "aim": aim, "reached": reached})


def ratio(value: float, base: float) -> float:
    """Not a number if there is no base, so that no target counts as reached."""
    return value / base if base else math.nan


def number(value: float | None) -> str:
    if value is None or math.isnan(value):
        return "none"
    if isinstance(value, int):
        return f"{value:,}"
    return f"{value:,.0f}" if abs(value) >= 100 else f"{value:.1f}" if abs(value) >= 10 else f"{value:.2f}"


def markdown(rows: Sequence[Sequence[str]]) -> str:
    """A table that also lines up in a terminal. All columns but the first are aligned to the right."""
    widths = [max(3, *map(len, column)) for column in zip(*rows)]
    rule = ["-" * widths[0]] + ["-" * (width - 1) + ":" for width in widths[1:]]
    return "\n".join(
        "| " + " | ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])]) + " |"
        for row in [rows[0], rule, *rows[1:]])


def render(saved: dict[str, Any]) -> str:
    """`saved` is a Report as a dictionary, with the name of its group."""
    parts = [f"## {saved['group']}", saved["conditions"], *map(markdown, saved["tables"])]
    if saved["targets"]:
        parts.append(markdown([["Figure", "Measured", "Target", "Aim", "Result"]] + [
            [target["name"], number(target["value"]), target["target"], f"{target['aim']:.3g}" if target["aim"] else "",
             "reached" if target["reached"] else "MISSED"] for target in saved["targets"]]))
    parts += [f"ERROR: {error}" for error in saved["errors"]]
    return "\n" + "\n\n".join(parts) + "\n"


def fill_page(page: str, saved: dict[str, Any]) -> str:
    """Replaces what is between the lines `<!-- bench GROUP -->` and `<!-- end -->`, if the page has them."""
    before, begin, rest = page.partition(f"<!-- bench {saved['group']} -->\n")
    _, end, after = rest.partition("<!-- end -->\n")
    if not end:
        return page
    parts = [textwrap.fill(saved["conditions"], 120), *map(markdown, saved["tables"])]
    if saved["chart"]:
        parts.insert(1, f"![{saved['chart']['title']}]({saved['group']}.svg)")
    if saved["targets"]:
        parts.append(markdown([["Figure", "Measured"]] + [[t["name"], number(t["value"])] for t in saved["targets"]]))
    parts += [f"ERROR: {error}" for error in saved["errors"]]
    return before + begin + "\n" + "\n\n".join(parts) + "\n\n" + end + after
