"""Remembers the outcomes of an unfinished selection, so that the same command continues it."""

import json
from dataclasses import asdict
from pathlib import Path

from .catalogue import Entry
from .launch import Outcome
from .results import write_whole


class Progress:
    def __init__(self, path: Path, plan: list[Entry], state: str) -> None:
        """`state` stands for the checkout: after an edit, earlier passes show nothing."""
        self.path = path
        self.key = [state, *(entry.label for entry in plan)]
        self.passes: dict[str, Outcome] = {}
        stored = json.loads(path.read_text()) if path.exists() else {}
        if stored.get("key") != self.key:
            return
        passes = stored["passes"]
        # The rest of a sequence needs the nodes that its first parts have prepared.
        unfinished = {
            entry.table
            for entry in plan
            if entry.sequence and entry.label not in passes
        }
        for entry in plan:
            if entry.label in passes and entry.table not in unfinished:
                self.passes[entry.label] = Outcome(**passes[entry.label])

    def add(self, entry: Entry, outcome: Outcome) -> None:
        self.passes[entry.label] = outcome
        passes = {label: asdict(passed) for label, passed in self.passes.items()}
        write_whole(self.path, json.dumps({"key": self.key, "passes": passes}))

    def finish(self) -> None:
        self.path.unlink(missing_ok=True)
