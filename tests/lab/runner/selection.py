"""Selects entries by the names and words that a person has typed."""

from dataclasses import replace
from difflib import get_close_matches

from . import UsageError
from .catalogue import Entry


def select(entries: list[Entry], names: list[str], only: list[str]) -> list[Entry]:
    """Returns the entries below these names that match a word of `only`, if there is one.

    Each name and each word has to select something, so that no typo passes as a test.
    """
    if not names:
        raise UsageError("name a story; `tests/lab/run list` prints all of them")
    # A name may be below an earlier one.
    named = {entry.name: entry for name in names for entry in _below(entries, name)}
    candidates = list(named.values())
    for word in only:
        if not any(_matches(entry, word) for entry in candidates):
            choices = "".join(f"\n  {name}" for name in named)
            raise UsageError(f"{word!r} matches none of:{choices}")
    return [
        entry
        for entry in candidates
        if not only or any(_matches(entry, word) for word in only)
    ]


def _below(entries: list[Entry], name: str) -> list[Entry]:
    found = [entry for entry in entries if entry.is_below(name)]
    if found:
        return found
    known = {entry.story for entry in entries} | {entry.name for entry in entries}
    similar = get_close_matches(name, sorted(known), n=1)
    hint = f"did you mean {similar[0]!r}? " if similar else ""
    raise UsageError(
        f"there is no story {name!r}; {hint}`tests/lab/run list` prints all of them"
    )


def _matches(entry: Entry, word: str) -> bool:
    if "::" in word:
        return entry.test.startswith(word)
    # Otherwise a word that is also in the story's name would select all of its parts.
    return word == entry.story or word in entry.name.removeprefix(entry.story)


def with_predecessors(chosen: list[Entry], entries: list[Entry]) -> list[Entry]:
    """Adds the parts that come before a chosen part of a sequence."""
    complete: dict[str, Entry] = {}
    for entry in chosen:
        if entry.sequence:
            parts = [other for other in entries if other.table == entry.table]
            complete.update((part.name, part) for part in parts[: parts.index(entry)])
        complete[entry.name] = entry
    return list(complete.values())


def with_seeds(chosen: list[Entry], first: int, rounds: int) -> list[Entry]:
    if rounds < 1 or first < 0:
        raise UsageError("seeds are not negative, and there is at least one round")
    seeds = range(first, first + rounds)
    return [replace(entry, seed=seed) for entry in chosen for seed in seeds]
