"""Remembers the outcomes of an unfinished selection, so that the same command continues it."""

import hashlib
import json
from dataclasses import asdict
from pathlib import Path

from .catalogue import Entry
from .launch import Outcome
from .results import write_whole


class Progress:
    def __init__(self, directory: Path, plan: list[Entry], state: str) -> None:
        """`state` stands for the checkout: after an edit, earlier passes show nothing."""
        labels = "\n".join(entry.label for entry in plan).encode()
        self.path = directory / f"{hashlib.sha256(labels).hexdigest()[:12]}.json"
        self.state = state
        self.passes: dict[str, Outcome] = {}
        stored = json.loads(self.path.read_text()) if self.path.exists() else {}
        if stored.get("state") != state:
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
        write_whole(self.path, json.dumps({"state": self.state, "passes": passes}))

    def forget(self) -> None:
        self.passes.clear()
        self.path.unlink(missing_ok=True)
