"""Plays a selection: decides which entry gets new nodes, and collects the outcomes."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace

from .catalogue import Entry
from .launch import Nodes, Outcome
from .progress import Progress


@dataclass
class Session:
    nodes: Nodes
    progress: Progress
    record: Callable[[Entry, Outcome], None]
    # Leaves the nodes at the end, and ends at the first failure, whose nodes a person wants to see.
    keeps: bool = False
    # Whether the first entry continues on nodes that an earlier run has kept. What that has done to
    # them is unknown, so no result is recorded.
    resumes: bool = False
    # Returns whether there is time for an entry after the given one.
    fits: Callable[[Entry, Entry | None], bool] = lambda *_: True
    outcomes: list[tuple[Entry, Outcome]] = field(default_factory=list)

    def play(self, plan: list[Entry]) -> None:
        try:
            self._play_all(plan)
        finally:
            if not self.keeps:
                self.nodes.remove()

    def _play_all(self, plan: list[Entry]) -> None:
        # The entry whose nodes are running, if a further one can use them.
        previous = plan[0] if self.resumes else None
        # The tests whose other parts cannot run.
        dropped: set[str] = set()
        for number, entry in enumerate(plan, 1):
            heading = f"== [{number}/{len(plan)}] {entry.label}"
            if earlier := self.progress.passes.get(entry.label):
                print(f"{heading}: passed before the interruption", flush=True)
                self.outcomes.append((entry, earlier))
                continue
            if entry.table in dropped or not self.fits(entry, previous):
                dropped.add(entry.table)
                continue
            print(f"{heading}: {entry.part_shows or entry.shows}", flush=True)
            has_nodes = previous is not None and entry.follows(previous)
            if not has_nodes:
                self.nodes.remove()
                self.resumes = False
            continues = previous is not None and previous.table == entry.table
            outcome = self.nodes.play(entry, continues)
            if continues:
                # The budget allows one cluster for a test, so a further one is the part's own time.
                outcome = replace(outcome, start_seconds=None)
            self._conclude(entry, outcome)
            if outcome.failure and self.keeps:
                return
            previous = entry if entry.sequence or not outcome.failure else None
            has_no_cluster = not has_nodes and outcome.start_seconds is None
            if (
                outcome.failure
                and has_no_cluster
                and (entry.is_saved or entry.sequence)
            ):
                dropped.add(entry.table)
        self.progress.forget()

    def _conclude(self, entry: Entry, outcome: Outcome) -> None:
        result = "FAILED" if outcome.failure else "passed"
        print(f"== {entry.label}: {result} after {outcome.seconds} s", flush=True)
        self.outcomes.append((entry, outcome))
        if self.resumes:
            return
        self.record(entry, outcome)
        if not outcome.failure:
            self.progress.add(entry, outcome)
