"""Reads catalogue.toml, which describes its own fields."""

import re
import shlex
import tomllib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from . import UsageError

RELEASE_SET = "release-set"


@dataclass(frozen=True)
class Entry:
    """One run of a test or a command, which has its own result."""

    table: str
    shows: str
    cluster: str
    paths: str
    test: str = ""
    command: str = ""
    part: str = ""
    part_shows: str = ""
    env: Mapping[str, str] = field(default_factory=dict)
    sequence: bool = False
    seeded: bool = False
    ci: Literal["always", "never", ""] = ""
    # Whether its cluster boots from saved disks.
    is_saved: bool = False
    seed: int | None = None

    @property
    def name(self) -> str:
        return f"{self.table}/{self.part}" if self.part else self.table

    @property
    def story(self) -> str:
        return self.table.split("/")[0]

    @property
    def label(self) -> str:
        """Returns a name that also distinguishes the runs with different seeds."""
        return self.name if self.seed is None else f"{self.name} (seed {self.seed})"

    @property
    def command_line(self) -> str:
        """Returns the command that plays it alone."""
        words = ["make", "lab", f"STORY={self.table}"]
        if self.part:
            words.append(f"ONLY={shlex.quote(self.name)}")
        if self.seed is not None:
            words.append(f"SEED={self.seed}")
        return " ".join(words)

    def is_below(self, name: str) -> bool:
        return f"{self.name}/".startswith(f"{name}/")

    def follows(self, previous: Entry) -> bool:
        """Returns whether it runs on the nodes that another entry has left in order."""
        return self.table == previous.table or self.ci == previous.ci == "always"

    def concerns(self, path: str) -> bool:
        module = self.test.split("::")[0]
        own = (
            f"tests/tests/lab/{module}.rs",
            f"tests/tests/lab/{module}/",
            *self.command.split()[:1],
        )
        return path.startswith(own) or re.search(self.paths, path) is not None


@dataclass(frozen=True)
class Catalogue:
    entries: list[Entry]
    benchmarks: list[str]
    # The names that RELEASE_SET stands for.
    release_set: list[str]

    @staticmethod
    def parse(text: str) -> Catalogue:
        document = tomllib.loads(text)
        entries = [
            entry
            for name, table in document["tests"].items()
            for entry in _entries(name, table, document["clusters"])
        ]
        benchmarks = document.get("benchmarks", [])
        return Catalogue(entries, benchmarks, document.get(RELEASE_SET, []))

    def expand(self, names: Iterable[str]) -> list[str]:
        """Splits names at commas, and replaces that of the release set by its members."""
        words = (word for listed in names for word in listed.split(",") if word)
        return [
            name
            for word in words
            for name in (self.release_set if word == RELEASE_SET else [word])
        ]


def _entries(
    name: str, table: Mapping[str, Any], clusters: Mapping[str, str]
) -> Iterator[Entry]:
    fields = dict(table)
    parts = fields.pop("parts", {})
    try:
        entry = Entry(table=name, **fields)
        re.compile(entry.paths)
    except (TypeError, re.error) as error:
        raise UsageError(f"catalogue.toml: {name}: {error}") from error
    if bool(entry.test) == bool(entry.command):
        raise UsageError(f"catalogue.toml: {name} needs either a test or a command")
    if entry.cluster not in clusters:
        raise UsageError(f"catalogue.toml: {name}: there is no cluster {entry.cluster}")
    if entry.ci not in ("always", "never", ""):
        raise UsageError(f'catalogue.toml: {name}: ci is "always" or "never"')
    entry = replace(entry, is_saved=clusters[entry.cluster].startswith("saved"))
    if not parts:
        yield entry
    for part, shows in parts.items():
        yield replace(entry, part=part, part_shows=shows)


def summarise(some: Iterable[Entry], entries: list[Entry]) -> str:
    """Names the stories of some entries, with a count where those are not the whole story."""
    chosen = {entry.name for entry in some}
    words = []
    for story in dict.fromkeys(entry.story for entry in entries):
        own = [entry.name for entry in entries if entry.story == story]
        count = len(chosen.intersection(own))
        if count == len(own):
            words.append(story)
        elif count:
            words.append(f"{story} ({count} of {len(own)})")
    return ", ".join(words)
