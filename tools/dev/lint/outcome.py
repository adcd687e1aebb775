"""The result of one lint step."""
from dataclasses import dataclass, field


@dataclass
class Outcome:
    """A step fails if it has findings. Otherwise it is skipped if `skipped` gives a reason, and passes if not."""

    step: str
    findings: list[str] = field(default_factory=list)
    skipped: str = ""

    @property
    def status(self) -> str:
        if self.findings:
            return "failed"
        return "skipped" if self.skipped else "passed"
