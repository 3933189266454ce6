"""Reads and writes results.tsv, and the paragraph of the manual that follows from it."""

import os
import re
import textwrap
from dataclasses import dataclass, replace
from pathlib import Path

from . import UsageError
from .catalogue import Entry, summarise

HEADER = """\
# Written by tests/lab/run. Columns: the entry of catalogue.toml, the commit of its last pass, the
# seconds of that without the start of its cluster, and the commit of a failure that has not passed
# since, followed by the seeds that failed. A + marks a checkout with further changes.
"""
PARAGRAPH = re.compile(r"(?s)(<!-- tests/lab/run writes this -->\n).*?(<!-- end -->)")


@dataclass(frozen=True)
class Result:
    passed: str = ""
    seconds: int = 0
    failed: str = ""

    @property
    def holds(self) -> bool:
        return bool(self.passed) and not self.failed

    @property
    def commit(self) -> str:
        return self.passed.removesuffix("+")


class Results:
    """The results in a file, which is read again for each change, because a run takes hours."""

    def __init__(self, path: Path) -> None:
        self.path = path

    def read(self) -> dict[str, Result]:
        text = self.path.read_text() if self.path.exists() else ""
        results = {}
        for number, line in enumerate(text.splitlines(), 1):
            if not line or line.startswith("#"):
                continue
            try:
                name, *fields = line.split("\t")
                passed, seconds, failed = ("" if x == "-" else x for x in fields)
                results[name] = Result(passed, int(seconds or 0), failed)
            except ValueError as error:
                raise UsageError(
                    f"{self.path}:{number}: expected a name, a commit, seconds and a "
                    "commit, separated by tabs"
                ) from error
        return results

    def record_pass(self, entry: Entry, commit: str, seconds: int) -> None:
        results = self.read()
        # The failure of a seed lasts until that seed has passed.
        failed_at, *seeds = results.get(entry.name, Result()).failed.split(":")
        seeds = [seed for seed in seeds if seed != str(entry.seed)]
        failed = ":".join([failed_at, *seeds]) if seeds else ""
        self._write(results | {entry.name: Result(commit, max(seconds, 1), failed)})

    def record_failure(self, entry: Entry, commit: str) -> None:
        results = self.read()
        earlier = results.get(entry.name, Result())
        seeds = earlier.failed.split(":")[1:]
        if entry.seed is not None and str(entry.seed) not in seeds:
            seeds.append(str(entry.seed))
        failed = ":".join([commit, *seeds])
        self._write(results | {entry.name: replace(earlier, failed=failed)})

    def _write(self, results: dict[str, Result]) -> None:
        lines = []
        for name, result in sorted(results.items()):
            fields = (name, result.passed, result.seconds, result.failed)
            lines.append("\t".join(str(field or "-") for field in fields) + "\n")
        write_whole(self.path, HEADER + "".join(lines))


def write_whole(path: Path, text: str) -> None:
    """Replaces a file in one step, so that an interruption leaves no half of it."""
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(f"{path.name}.new")
    new.write_text(text)
    if path.exists():
        # Under sudo, the checkout belongs to another user.
        old = path.stat()
        new.chmod(old.st_mode)
        os.chown(new, old.st_uid, old.st_gid)
    new.replace(path)


def with_paragraph(page: str, entries: list[Entry], results: dict[str, Result]) -> str:
    """Returns a page of the manual with its statement about what has not passed."""
    failing = [entry for entry in entries if results.get(entry.name, Result()).failed]
    unknown = [entry for entry in entries if entry.name not in results]
    sentences = [
        f"**{heading}:** {summarise(some, entries)}."
        for heading, some in (("Failing", failing), ("No result", unknown))
        if some
    ]
    text = " ".join(sentences) or "The last run of each entry has passed."
    text = textwrap.fill(text, 130, break_on_hyphens=False)
    return PARAGRAPH.sub(lambda found: f"{found[1]}{text}\n{found[2]}", page)
