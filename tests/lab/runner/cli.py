"""The commands of tests/lab/run."""

import argparse
import fcntl
import os
import signal
import sys
import time
from pathlib import Path

from . import CHECKOUT, LAB, UsageError, check, history, report
from .budget import Budget
from .catalogue import Catalogue, Entry, summarise
from .launch import LOGS, Lab, Outcome
from .progress import Progress
from .results import Result, Results, with_paragraph, write_whole
from .selection import select, with_predecessors, with_seeds
from .session import Session

RESULTS = Results(LAB / "results.tsv")
# CI commits nothing. Without results of its own, it would play the same oldest ones each time.
RESULTS_OF_CI = Results(
    Path(os.environ.get("QUORATE_CACHE", "/var/cache/quorate"), "results.tsv")
)
MANUAL = CHECKOUT / "docs" / "LAB.md"
LOCK = Path("/run/lock/quorate-lab-run")
HOUR = 3600


def parser() -> argparse.ArgumentParser:
    root = argparse.ArgumentParser(prog="tests/lab/run")
    commands = root.add_subparsers(required=True)

    def command(name: str, action: object, text: str) -> argparse.ArgumentParser:
        own = commands.add_parser(name, help=text, description=text)
        own.set_defaults(action=action)
        return own

    own = command("play", play, "play entries on real nodes, and record the results")
    own.add_argument("names", nargs="*", metavar="NAME", help="a story, or STORY/PART")
    own.add_argument("--all", action="store_true", help="the whole catalogue")
    own.add_argument("--only", default="", help="parts of names, separated by commas")
    own.add_argument("--keep", action="store_true", help="leave the nodes")
    own.add_argument("--again", action="store_true", help="ignore an interrupted run")
    own.add_argument("--seed", type=int, help="by default the hash of the commit")
    own.add_argument("--rounds", type=int, default=1, help="with the following seeds")
    own = command("ci", ci, "play the core, and what else fits before LAB_DEADLINE")
    own.add_argument("--dry-run", action="store_true", help="print the selection")
    own = command("list", print_list, "print entries with their last results")
    own.add_argument("names", nargs="*", metavar="NAME")
    own = command("missing", missing, "print what has not passed since a commit")
    own.add_argument("commit")
    command("check", compare, "compare the catalogue with the tests and the results")
    return root


def main(argv: list[str]) -> int:
    args = parser().parse_args(argv)
    # Both remove the nodes.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        catalogue = Catalogue.parse((LAB / "catalogue.toml").read_text())
        return int(args.action(catalogue, args))
    except UsageError as error:
        print(f"error: {error}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        print("interrupted: the same command continues", file=sys.stderr)
        return 130


def play(catalogue: Catalogue, args: argparse.Namespace) -> int:
    entries = catalogue.entries
    names = [entry.story for entry in entries] if args.all else args.names
    only = [word.strip() for word in args.only.split(",") if word.strip()]
    plan = select(entries, names, only)
    is_partial = len(plan) < len(select(entries, [plan[0].table], []))
    continues = args.keep and (bool(only) or is_partial) and _has_cluster()
    if not continues:
        plan = with_predecessors(plan, entries)
    if args.seed is not None or args.rounds != 1:
        plan = with_seeds(plan, 1 if args.seed is None else args.seed, args.rounds)
    commit = history.commit()

    def record(entry: Entry, outcome: Outcome) -> None:
        # With another version, it is not the entry of the catalogue.
        if "KUBERNETES" not in os.environ:
            _record(RESULTS, commit, entry, outcome)
            page = with_paragraph(MANUAL.read_text(), entries, RESULTS.read())
            write_whole(MANUAL, page)

    lab = _lab(plan)
    path = LOGS / "progress.json"
    if args.again:
        path.unlink(missing_ok=True)
    progress = Progress(path, plan, history.state())
    session = Session(lab, progress, record, args.keep, continues)
    session.play(plan)
    _print_end(session, report.summary(plan, session.outcomes))
    return int(len(session.outcomes) < len(plan) or _has_failed(session))


def ci(catalogue: Catalogue, args: argparse.Namespace) -> int:
    entries = catalogue.entries
    deadline = int(os.environ.get("LAB_DEADLINE") or time.time() + HOUR)
    ages = {commit: age for age, commit in enumerate(history.newest_first())}

    def age(result: Result) -> int:
        return ages.get(result.commit, len(ages))

    results = RESULTS.read()
    for name, own in RESULTS_OF_CI.read().items():
        if own.holds and age(own) < age(results.get(name, Result())):
            results[name] = own
    budget = Budget(entries, results)
    changed = history.changed_paths(os.environ.get("BASE") or "HEAD~")
    plan = budget.plan(deadline - int(time.time()), changed, age)
    print(f"about {budget.total(plan) // 60} minutes: {summarise(plan, entries)}")
    if args.dry_run:
        print(*_left_out(budget, plan), sep="\n")
        return 0
    commit = history.commit()

    def record(entry: Entry, outcome: Outcome) -> None:
        _record(RESULTS_OF_CI, commit, entry, outcome)

    def fits(entry: Entry, previous: Entry | None) -> bool:
        end = time.time() + budget.seconds(entry, previous)
        return entry.ci == "always" or end <= deadline

    lab = _lab(plan)
    path = LOGS / "progress-ci.json"
    session = Session(lab, Progress(path, plan, history.state()), record, fits=fits)
    session.play(plan)
    played = [entry for entry, _ in session.outcomes]
    lines = report.summary(played, session.outcomes) + _left_out(budget, played)
    _print_end(session, lines)
    return int(_has_failed(session))


def _left_out(budget: Budget, played: list[Entry]) -> list[str]:
    reasons: dict[str, list[Entry]] = {}
    for entry in budget.entries:
        if entry in played:
            continue
        if entry.ci == "never":
            reason = "never in CI"
        elif budget.is_candidate(entry):
            reason = "did not fit"
        else:
            reason = "not played, because results.tsv has no pass"
        reasons.setdefault(reason, []).append(entry)
    return [
        f"{reason}: {summarise(entries, budget.entries)}"
        for reason, entries in sorted(reasons.items(), reverse=True)
    ]


def print_list(catalogue: Catalogue, args: argparse.Namespace) -> int:
    entries = catalogue.entries
    _print_entries(select(entries, args.names, []) if args.names else entries)
    return 0


def missing(catalogue: Catalogue, args: argparse.Namespace) -> int:
    commits = history.since(args.commit)
    passed = {
        name
        for name, result in RESULTS.read().items()
        if result.holds and result.commit in commits
    }
    lacking = [entry for entry in catalogue.entries if entry.name not in passed]
    _print_entries(lacking)
    total = len(catalogue.entries)
    print(f"{len(lacking)} of {total} entries have not passed since {args.commit}")
    return int(bool(lacking))


def compare(catalogue: Catalogue, _: argparse.Namespace) -> int:
    found = check.differences(catalogue, Lab(seed=0).tests)
    results = RESULTS.read()
    unknown = results.keys() - {entry.name for entry in catalogue.entries}
    found += [f"results.tsv: {name} is not in the catalogue" for name in unknown]
    page = MANUAL.read_text()
    current = with_paragraph(page, catalogue.entries, results)
    if page != current and os.environ.get("UPDATE"):
        write_whole(MANUAL, current)
    elif page != current:
        found.append("docs/LAB.md differs from results.tsv: run this with UPDATE=1")
    print(*found or ["the catalogue matches the tests"], sep="\n")
    return int(bool(found))


def _print_entries(entries: list[Entry]) -> None:
    results = RESULTS.read()
    for entry in entries:
        result = results.get(entry.name, Result())
        last = f"{result.passed:9} {result.seconds:4} s" if result.passed else "-"
        if result.failed:
            last = f"{result.failed:9} FAILED"
        print(f"{last:17} {entry.name} ({entry.cluster}): {entry.shows}")


def _has_cluster() -> bool:
    nodes = os.environ.get("QUORATE_LAB", "/var/lib/quorate-lab")
    return os.path.exists(f"{nodes}/site/cluster.yaml")


def _lab(plan: list[Entry]) -> Lab:
    """Prepares the lab, and reserves it until this process ends."""
    if "QUORATE_BIN" not in os.environ:
        raise UsageError("QUORATE_BIN is not set: use `make lab STORY=NAME`")
    if os.geteuid() != 0:
        raise UsageError("the lab needs root")
    try:
        fcntl.flock(os.open(LOCK, os.O_CREAT), fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        raise UsageError("another run is using the lab; wait for its end") from error
    lab = Lab(seed=int(history.commit().removesuffix("+"), 16))
    lab.prepare(plan)
    return lab


def _record(results: Results, commit: str, entry: Entry, outcome: Outcome) -> None:
    if outcome.failure:
        results.record_failure(entry.name, commit)
    else:
        seconds = outcome.seconds - (outcome.start_seconds or 0)
        results.record_pass(entry.name, commit, seconds)


def _has_failed(session: Session) -> bool:
    return any(outcome.failure for _, outcome in session.outcomes)


def _print_end(session: Session, lines: list[str]) -> None:
    print(*report.figures(session.outcomes), "", *lines, sep="\n")
    # tests/timed repeats these lines at the very end.
    if path := os.environ.get("RESULTS"):
        with open(path, "a") as file:
            print(*lines, sep="\n", file=file)
