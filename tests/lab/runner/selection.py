"""Selects entries by the names and words that a person has typed."""

from dataclasses import replace
from difflib import get_close_matches

from . import UsageError
from .catalogue import Entry


def select(entries: list[Entry], names: list[str], only: str = "") -> list[Entry]:
    """Returns the entries below these names that match a word of `only`, if it has any.

    Each name and each word has to select something, so that no typo passes as a test.
    """
    if not names:
        raise UsageError("name a story; `make stories` lists them")
    # A name may be below an earlier one.
    named = {entry.name: entry for name in names for entry in _below(entries, name)}
    candidates = list(named.values())
    if not only.strip():
        return candidates
    # A whole name may have commas, or be the beginning of another one.
    if whole := [entry for entry in candidates if entry.name == only]:
        return whole
    words = [word.strip() for word in only.split(",") if word.strip()] or [only]
    matched = {entry.name for word in words for entry in _matching(candidates, word)}
    return [entry for entry in candidates if entry.name in matched]


def _matching(candidates: list[Entry], word: str) -> list[Entry]:
    if found := [entry for entry in candidates if _contains(entry, word.lower())]:
        return found
    # Blanks also separate words, unless names have them.
    if " " in word and not any(" " in entry.name for entry in candidates):
        pieces = word.split()
        return [entry for piece in pieces for entry in _matching(candidates, piece)]
    choices = "".join(f"  {entry.name}\n" for entry in candidates)
    raise UsageError(
        f"the selection has\n{choices}and ONLY={word!r} matches none of these. "
        "It takes parts of their names, separated by commas"
    )


def _below(entries: list[Entry], name: str) -> list[Entry]:
    found = [entry for entry in entries if entry.is_below(name)]
    if found:
        return found
    known = {entry.story for entry in entries} | {entry.name for entry in entries}
    similar = get_close_matches(name, sorted(known), n=1)
    hint = f"did you mean {similar[0]!r}? " if similar else ""
    raise UsageError(f"there is no story {name!r}; {hint}`make stories` lists them")


def _contains(entry: Entry, word: str) -> bool:
    name = entry.name.lower()
    if "::" in word:
        return entry.test.startswith(word)
    if word == entry.story or word.startswith(f"{entry.story}/"):
        return name.startswith(word)
    # Otherwise a word that is also in the story's name would select all of its parts.
    return word in name.removeprefix(entry.story)


def with_predecessors(chosen: list[Entry], entries: list[Entry]) -> list[Entry]:
    """Adds the parts that come before a chosen part of a sequence."""
    complete: dict[str, Entry] = {}
    for entry in chosen:
        if entry.sequence:
            parts = [other for other in entries if other.table == entry.table]
            complete.update((part.name, part) for part in parts[: parts.index(entry)])
        complete[entry.label] = entry
    return list(complete.values())


def with_seeds(chosen: list[Entry], first: int, rounds: int) -> list[Entry]:
    """Repeats each entry that has random faults, with consecutive seeds."""
    if rounds < 1 or first < 0:
        raise UsageError("seeds are not negative, and there is at least one round")
    plan = []
    for entry in chosen:
        seeds = range(first, first + rounds) if entry.seeded else [None]
        plan += [replace(entry, seed=seed) for seed in seeds]
    return plan
