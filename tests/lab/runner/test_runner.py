"""Tests of the runner, without nodes: `make runner`."""

import contextlib
import io
import shlex
import tempfile
import unittest
from pathlib import Path

from . import LAB, UsageError, report
from .budget import CLUSTER_SECONDS, Budget
from .catalogue import Catalogue
from .launch import Outcome
from .progress import Progress
from .results import Result, Results, with_paragraph
from .selection import select, with_predecessors, with_seeds
from .session import Session

TEXT = """
clusters = {bare = "no cluster", sample = "saved: six nodes"}
[tests]
up = {test = "up::it", shows = "", cluster = "bare", paths = "^up", ci = "always"}
restore = {test = "restore::it", shows = "", cluster = "sample", paths = "^re", ci = "always"}
data = {test = "data::it", shows = "", cluster = "sample", paths = "etcd", parts = {power = "", vote = "", data = ""}}
data-matrix = {command = "matrix", shows = "", cluster = "bare", paths = "^matrix"}
team = {test = "team::it", shows = "", cluster = "bare", paths = "^team", sequence = true, parts = {a = "", b = "", c = ""}}
long = {command = "long", shows = "", cluster = "bare", paths = "", seeded = true, ci = "never"}
"""
ENTRIES = Catalogue.parse(TEXT).entries


def names(entries):
    return [entry.name for entry in entries]


def chosen(*stories, only=""):
    return select(ENTRIES, list(stories), only)


class WithDirectory(unittest.TestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(contextlib.redirect_stdout(io.StringIO()))


class Selection(unittest.TestCase):
    def test_name_selects_its_parts_only(self):
        self.assertEqual(
            names(chosen("data")), ["data/power", "data/vote", "data/data"]
        )
        self.assertEqual(names(chosen("data/vote", "up")), ["data/vote", "up"])

    def test_typo_or_empty_selection_is_rejected(self):
        for stories, only in [
            ([], ""),
            (["dat"], ""),
            (["data", "nothing"], ""),
            (["data"], "powr"),
            (["data"], "power,vot3"),
            (["data"], "power vot3"),
            (["data"], ","),
            (["up"], "power"),
        ]:
            with self.subTest(stories=stories), self.assertRaises(UsageError):
                select(ENTRIES, stories, only)

    def test_word_selects_parts_stories_and_tests(self):
        self.assertEqual(names(chosen("data", only="ata")), ["data/data"])
        self.assertEqual(names(chosen("up", "restore", only="up")), ["up"])
        self.assertEqual(names(chosen("up", "restore", only="up::")), ["up"])

    def test_spellings_select_the_same(self):
        for only in ["power,vote", "Vote, POWER", "power vote", "data/power,data/vo"]:
            with self.subTest(only=only):
                found = names(chosen("data", "up", only=only))
                self.assertEqual(found, ["data/power", "data/vote"])

    def test_each_printed_command_selects_its_entry(self):
        entries = Catalogue.parse((LAB / "catalogue.toml").read_text()).entries
        for entry in filter(lambda entry: entry.part, entries):
            words = dict(
                word.split("=") for word in shlex.split(entry.command_line)[2:]
            )
            self.assertEqual(select(entries, [words["STORY"]], words["ONLY"]), [entry])

    def test_release_set_stands_for_its_members(self):
        catalogue = Catalogue.parse('release-set = ["up", "data/vote"]' + TEXT)
        found = select(ENTRIES, catalogue.expand(["restore,release-set,"]))
        self.assertEqual(names(found), ["restore", "up", "data/vote"])

    def test_part_of_a_sequence_brings_earlier_ones(self):
        plan = with_predecessors(chosen("data/vote", "team/b"), ENTRIES)
        self.assertEqual(names(plan), ["data/vote", "team/a", "team/b"])

    def test_only_seeded_entries_have_rounds(self):
        labels = [entry.label for entry in with_seeds(chosen("up", "long"), 3, 2)]
        self.assertEqual(labels, ["up", "long (seed 3)", "long (seed 4)"])
        self.assertRaises(UsageError, with_seeds, chosen("long"), 1, 0)

    def test_mistake_in_the_catalogue_is_rejected(self):
        for old, new in [
            ("sequence", "sequense"),
            ('"never"', '"rarely"'),
            ('cluster = "bare"', 'cluster = "bar"'),
            ('command = "long", ', ""),
            ("^team", "(team"),
        ]:
            with self.subTest(new=new), self.assertRaises(UsageError):
                Catalogue.parse(TEXT.replace(old, new))


class Output(unittest.TestCase):
    def test_success_without_a_test_is_a_failure(self):
        [entry] = chosen("up")
        for count, has_failed in [(0, True), (1, False)]:
            output = f"test result: ok. {count} passed; 0 failed"
            self.assertEqual(bool(Outcome.of(entry, 0, output, 1).failure), has_failed)

    def test_age_of_an_unknown_commit_is_not_zero(self):
        results = {"up": Result("11111111+", 5), "restore": Result("22222222", 6)}
        lines = report.listing(chosen("up", "restore"), results, {"11111111": 12})
        self.assertEqual([line.split()[1] for line in lines[-2:]], ["12", "?"])

    def test_panic_start_and_figures_are_read(self):
        output = (
            "cluster ready after 90 s\n| a |\n|---|\n"
            "thread 'x' panicked at up.rs:3:5:\nno write\n"
        )
        expected = Outcome("up.rs:3:5: no write", 100, 90, ["| a |", "|---|"])
        self.assertEqual(Outcome.of(ENTRIES[0], 101, output, 100), expected)


class FakeNodes:
    def __init__(self, failing=(), interrupted="", start_seconds=5):
        self.failing = failing
        self.interrupted = interrupted
        self.start_seconds = start_seconds
        self.events = []

    def remove(self):
        self.events.append("down")

    def play(self, entry, continues):
        self.events.append(("+" if continues else "") + entry.label)
        if entry.label == self.interrupted:
            raise KeyboardInterrupt
        failure = "failed" if entry.label in self.failing else ""
        return Outcome(failure, 10, self.start_seconds)


class Playing(WithDirectory):
    def play(self, plan, nodes, state="", **options):
        self.recorded = {}

        def record(entry, outcome):
            self.recorded[entry.name] = outcome.failure

        progress = Progress(self.directory, plan, state)
        session = Session(nodes, progress, record, **options)
        session.play(plan)
        self.starts = [outcome.start_seconds for _, outcome in session.outcomes]
        self.summary = report.summary(plan, session.outcomes)[-1]
        return " ".join(nodes.events)

    def test_core_and_parts_share_their_nodes(self):
        events = self.play(chosen("up", "restore", "data"), FakeNodes())
        self.assertEqual(
            events, "down up restore down data/power +data/vote +data/data down"
        )

    def test_further_cluster_counts_for_its_part(self):
        self.play(chosen("data"), FakeNodes())
        self.assertEqual(self.starts, [5, None, None])

    def test_failure_hides_no_later_part(self):
        events = self.play(chosen("data", "team"), FakeNodes(["data/power", "team/a"]))
        self.assertEqual(
            events,
            "down data/power down data/vote +data/data down team/a +team/b +team/c down",
        )
        self.assertEqual(self.summary, "lab: 4 passed, 2 failed, 0 not run")

    def test_parts_without_a_cluster_are_not_run(self):
        self.play(chosen("data", "up"), FakeNodes(["data/power"], start_seconds=None))
        self.assertEqual(self.summary, "lab: 1 passed, 1 failed, 2 not run")
        self.assertEqual(list(self.recorded), ["data/power", "up"])

    def test_keep_leaves_the_nodes_of_a_failure(self):
        nodes = FakeNodes(["data/vote"])
        events = self.play(chosen("data"), nodes, keeps=True)
        self.assertEqual(events, "down data/power +data/vote")

    def test_nothing_is_recorded_on_kept_nodes(self):
        plan = chosen("data/vote", "up")
        events = self.play(plan, FakeNodes(), keeps=True, resumes=True)
        self.assertEqual(events, "+data/vote down up")
        self.assertEqual(list(self.recorded), ["up"])

    def interrupt(self, plan, at):
        nodes = FakeNodes(interrupted=at)
        self.assertRaises(KeyboardInterrupt, self.play, plan, nodes)
        self.assertEqual(nodes.events[-1], "down")

    def test_interrupted_selection_continues_once(self):
        plan = chosen("data")
        self.interrupt(plan, "data/vote")
        self.play(chosen("up"), FakeNodes())
        self.assertEqual(self.play(plan, FakeNodes()), "down data/vote +data/data down")
        self.assertEqual(self.summary, "lab: 3 passed, 0 failed, 0 not run")
        self.assertIn("data/power", self.play(plan, FakeNodes()))

    def test_edit_or_sequence_starts_again(self):
        self.interrupt(chosen("data"), "data/vote")
        self.assertIn("power", self.play(chosen("data"), FakeNodes(), state="edited"))
        self.interrupt(chosen("team"), "team/b")
        self.assertIn("team/a", self.play(chosen("team"), FakeNodes()))

    def test_sequence_ends_where_time_does(self):
        events = self.play(
            chosen("team"), FakeNodes(), fits=lambda entry, _: entry.part != "b"
        )
        self.assertEqual(events, "down team/a down")


class Recording(WithDirectory):
    def test_failure_keeps_the_last_pass(self):
        results = Results(self.directory / "results.tsv")
        up, vote = chosen("up", "data/vote")
        results.record_pass(vote, "11111111", 7)
        results.record_failure(vote, "22222222+")
        results.record_failure(up, "22222222")
        expected = {
            "data/vote": Result("11111111", 7, "22222222+"),
            "up": Result(failed="22222222"),
        }
        self.assertEqual(results.read(), expected)
        results.record_pass(up, "33333333", 0)
        self.assertTrue(results.read()["up"].holds)

    def test_failure_lasts_until_its_seed_passes(self):
        results = Results(self.directory / "results.tsv")
        first, second, third = with_seeds(chosen("long"), 1, 3)
        results.record_failure(first, "a")
        results.record_failure(second, "b")
        for entry, failed in [(third, "b:1:2"), (first, "b:2"), (second, "")]:
            results.record_pass(entry, "c", 1)
            self.assertEqual(results.read()["long"].failed, failed)

    def test_merge_conflict_is_rejected(self):
        results = Results(self.directory / "results.tsv")
        results.path.write_text("<<<<<<< HEAD\n")
        self.assertRaises(UsageError, results.record_pass, ENTRIES[0], "11111111", 1)
        self.assertEqual(results.path.read_text(), "<<<<<<< HEAD\n")

    def test_manual_names_what_has_not_passed(self):
        results = {entry.name: Result("1", 1) for entry in chosen("up", "data", "team")}
        results["data/vote"] = Result("1", 1, "2")
        page = "a\n<!-- tests/lab/run writes this -->\n{}\n<!-- end -->\nb"
        text = "**Failing:** data (1 of 3). **No result:** restore, data-matrix, long."
        self.assertEqual(
            with_paragraph(page.format("old"), ENTRIES, results), page.format(text)
        )


class Budgeting(unittest.TestCase):
    def plan(self, seconds, changed=(), **others):
        results = {entry.name: Result("1", 100) for entry in ENTRIES}
        results |= {name.replace("_", "/"): result for name, result in others.items()}
        budget = Budget(ENTRIES, results)
        return names(budget.plan(seconds, changed, lambda result: int(result.commit)))

    def test_core_runs_without_time(self):
        self.assertEqual(self.plan(-1), ["up", "restore"])

    def test_change_comes_before_the_oldest_result(self):
        seconds = 300 + CLUSTER_SECONDS
        oldest = {"data_vote": Result("9", 100)}
        self.assertEqual(self.plan(seconds, **oldest)[2:], ["data/vote"])
        self.assertEqual(self.plan(seconds, ["team.rs"], **oldest)[2:], ["team/a"])
        own_file = ["tests/tests/lab/team.rs"]
        self.assertEqual(self.plan(seconds, own_file, **oldest)[2:], ["team/a"])

    def test_parts_share_the_time_of_their_cluster(self):
        plan = self.plan(500 + CLUSTER_SECONDS, ["etcd.rs"], data_data=Result("9", 100))
        self.assertEqual(plan[2:], ["data/power", "data/vote", "data/data"])

    def test_entry_without_a_pass_is_not_played(self):
        plan = self.plan(10**6, data_vote=Result("1", 1, "2"), team_b=Result())
        self.assertEqual(plan[2:], ["data/power", "data/data", "data-matrix", "team/a"])
