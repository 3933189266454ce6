"""Fills the time of CI: the core, then what the change concerns, then the oldest results."""

from collections.abc import Callable
from dataclasses import dataclass

from .catalogue import Entry
from .results import Result
from .selection import with_predecessors

# A machine of CI may have no saved cluster yet, so this is the time for a new one.
CLUSTER_SECONDS = 360


@dataclass(frozen=True)
class Budget:
    entries: list[Entry]
    results: dict[str, Result]

    def seconds(self, entry: Entry, previous: Entry | None) -> int:
        """Returns how long an entry takes if it follows another one."""
        has_nodes = previous is not None and entry.follows(previous)
        needs_cluster = not has_nodes and (entry.is_saved or bool(entry.part))
        own = self.results.get(entry.name, Result()).seconds
        return own + (CLUSTER_SECONDS if needs_cluster else 0)

    def total(self, plan: list[Entry]) -> int:
        return sum(map(self.seconds, plan, [None, *plan]))

    def is_candidate(self, entry: Entry) -> bool:
        """Without a pass there is no duration, and a known failure would block every change."""
        needed = with_predecessors([entry], self.entries)
        results = (self.results.get(part.name, Result()) for part in needed)
        return not entry.ci and all(result.holds for result in results)

    def plan(
        self, seconds: int, changed: list[str], age: Callable[[Result], int]
    ) -> list[Entry]:
        """Returns the core, and the most urgent other entries that fit beside it."""

        def urgency(entry: Entry) -> tuple[bool, int]:
            is_concerned = any(map(entry.concerns, changed))
            return not is_concerned, -age(self.results[entry.name])

        plan = [entry for entry in self.entries if entry.ci == "always"]
        for entry in sorted(filter(self.is_candidate, self.entries), key=urgency):
            longer = self._with(plan, entry)
            if self.total(longer) <= seconds:
                plan = longer
        return plan

    def _with(self, plan: list[Entry], entry: Entry) -> list[Entry]:
        """Adds an entry beside the other parts of its test, with which it shares a cluster."""
        wanted = [*plan, *with_predecessors([entry], self.entries)]
        names = {other.name for other in wanted}
        return [
            other
            for table in dict.fromkeys(other.table for other in wanted)
            for other in self.entries
            if other.table == table and other.name in names
        ]
