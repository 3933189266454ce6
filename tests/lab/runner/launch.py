"""Starts the process of one entry, and reads its output."""

import json
import os
import re
import subprocess
import sys
import time
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Protocol

from . import CHECKOUT, LAB, UsageError
from .catalogue import Entry

LOGS = CHECKOUT / "target" / "lab"
CLUSTER_READY = re.compile(r"(?m)^cluster ready after (\d+) s$")
# For a name that matches no test, libtest reports 0 passed, and succeeds.
ONE_PASSED = re.compile(r"(?m)^test result: ok\. 1 passed;")
PANIC = re.compile(r"panicked at (\S+):\n(.*)")


@dataclass(frozen=True)
class Outcome:
    # Empty after a pass.
    failure: str = ""
    seconds: int = 0
    # The part of these in which the cluster was started; None if the test reported no start.
    start_seconds: int | None = None
    # The rows of Markdown tables in its output.
    figures: list[str] = field(default_factory=list)

    @staticmethod
    def of(entry: Entry, exit_code: int, output: str, seconds: int) -> "Outcome":
        failure = ""
        if exit_code:
            panic = PANIC.search(output)
            failure = (
                f"{panic[1]}: {panic[2][:200]}" if panic else f"exit code {exit_code}"
            )
        elif entry.test and not ONE_PASSED.search(output):
            failure = f"there is no test {entry.test}"
        # The start of one cluster may include that of another.
        start = max(map(int, CLUSTER_READY.findall(output)), default=None)
        figures = re.findall(r"(?m)^\|[ -].*\|$", output)
        return Outcome(failure, seconds, start, figures)


class Nodes(Protocol):
    """The lab, or a fake in the tests of the runner."""

    def remove(self) -> None: ...

    def play(self, entry: Entry, continues: bool) -> Outcome: ...


class Lab:
    def __init__(self, seed: int) -> None:
        self.seed = seed

    @cached_property
    def tests(self) -> str:
        """Returns the program of tests/tests/lab: `LAB_TESTS`, or one that cargo builds now."""
        if given := os.environ.get("LAB_TESTS"):
            return given
        build = subprocess.run(
            ["cargo", "test", "--locked", "--workspace", "--test=lab", "--no-run"]
            + ["--message-format=json-render-diagnostics"],
            cwd=CHECKOUT,
            stdout=subprocess.PIPE,
            check=False,
        )
        for message in map(json.loads, build.stdout.splitlines()):
            if message.get("executable") and message["target"]["kind"] == ["test"]:
                return str(message["executable"])
        raise UsageError("the tests of tests/tests/lab do not compile")

    def command(self, entry: Entry) -> list[str]:
        if entry.command:
            return entry.command.split()
        return [self.tests, "--ignored", "--nocapture", "--exact", entry.test]

    def prepare(self, plan: list[Entry]) -> None:
        """Builds all that the entries share, so that it counts for none of their durations."""
        if subprocess.run([LAB / "lab", "prepare"], check=False).returncode:
            raise UsageError("the lab cannot be prepared on this machine")
        for entry in plan:
            self.command(entry)

    def remove(self) -> None:
        subprocess.run([LAB / "lab", "down"], check=True)

    def play(self, entry: Entry, continues: bool) -> Outcome:
        seed = self.seed if entry.seed is None else entry.seed
        env = {**os.environ, **entry.env, "LAB_PART": entry.part, "LAB_SEED": str(seed)}
        env.pop("LAB_CONTINUES", None)
        if continues:
            env["LAB_CONTINUES"] = "1"
        log = log_of(entry)
        log.parent.mkdir(parents=True, exist_ok=True)
        began = time.monotonic()
        exit_code = _follow(self.command(entry), env, log)
        seconds = round(time.monotonic() - began)
        return Outcome.of(entry, exit_code, log.read_text(errors="replace"), seconds)


def log_of(entry: Entry) -> Path:
    return LOGS / (re.sub(r"[^\w.]+", "-", entry.label).strip("-") + ".log")


def _follow(command: list[str], env: dict[str, str], log: Path) -> int:
    """Runs a command, and prints its log meanwhile. A pipe would stay open in the lab's servers."""
    with log.open("wb") as written, log.open("rb") as read:
        process = subprocess.Popen(
            command,
            cwd=CHECKOUT,
            env=env,
            stdin=subprocess.DEVNULL,
            stdout=written,
            stderr=subprocess.STDOUT,
        )
        try:
            while True:
                exit_code = process.poll()
                sys.stdout.buffer.write(read.read())
                sys.stdout.buffer.flush()
                if exit_code is not None:
                    return exit_code
                time.sleep(0.2)
        finally:
            process.terminate()
            process.wait()
