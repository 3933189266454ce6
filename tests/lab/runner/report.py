"""The last lines of a run."""

from .catalogue import Entry
from .launch import Outcome, log_of


def figures(outcomes: list[tuple[Entry, Outcome]]) -> list[str]:
    """Joins the tables that the parts of each test have printed, with their headings once."""
    tables: dict[str, dict[str, None]] = {}
    for entry, outcome in outcomes:
        tables.setdefault(entry.table, {}).update(dict.fromkeys(outcome.figures))
    return [line for name, rows in tables.items() if rows for line in ("", name, *rows)]


def summary(plan: list[Entry], outcomes: list[tuple[Entry, Outcome]]) -> list[str]:
    played = {entry.label: outcome for entry, outcome in outcomes}
    lines = []
    for entry in plan:
        outcome = played.get(entry.label)
        if outcome is None:
            lines.append(f"      -  not run  {entry.label}")
            continue
        result = "FAILED " if outcome.failure else "passed "
        lines.append(f"{outcome.seconds:5} s  {result}  {entry.label}")
        if outcome.failure:
            lines.append(f"{'':18}{outcome.failure}")
            lines.append(f"{'':18}see {log_of(entry)}")
    failed = sum(bool(outcome.failure) for outcome in played.values())
    passed = len(played) - failed
    skipped = len(plan) - len(played)
    return [*lines, f"lab: {passed} passed, {failed} failed, {skipped} not run"]
