"""Starts the process of one entry, and reads its output."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Protocol

from . import CHECKOUT, LAB, UsageError
from .catalogue import Entry

LOGS = CHECKOUT / "target" / "lab"
PROGRAMS = LOGS / "programs"
NODES = Path(os.environ.get("QUORATE_LAB", "/var/lib/quorate-lab"))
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
    def of(entry: Entry, exit_code: int, output: str, seconds: int) -> Outcome:
        failure = ""
        if exit_code:
            panic = PANIC.search(output)
            failure = (
                f"{panic[1]}: {panic[2][:200]}" if panic else f"exit code {exit_code}"
            )
        elif entry.test and not ONE_PASSED.search(output):
            failure = f"there is no test {entry.test}"
        ready = CLUSTER_READY.search(output)
        start = int(ready[1]) if ready else None
        figures = re.findall(r"(?m)^\|[ -].*\|$", output)
        return Outcome(failure, seconds, start, figures)


class Nodes(Protocol):
    """The lab, or a fake in the tests of the runner."""

    def remove(self) -> None: ...

    def play(self, entry: Entry, continues: bool) -> Outcome: ...


class Lab:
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
        """Builds all that the entries share, so that it counts for none of their durations.

        The run gets copies of the programs, which a build during its hours would replace.
        """
        if subprocess.run([LAB / "lab", "prepare"], check=False).returncode:
            raise UsageError("the lab cannot be prepared on this machine")
        built = Path(os.environ["QUORATE_BIN"])
        PROGRAMS.mkdir(parents=True, exist_ok=True)
        for name in ("quorate", "quorate-agent", "quorate-agent.deb"):
            (PROGRAMS / name).unlink(missing_ok=True)
            if (built / name).exists():
                shutil.copy(built / name, PROGRAMS)
        if os.environ.get("QUORATE_AGENT") == str(built / "quorate-agent.deb"):
            os.environ["QUORATE_AGENT"] = str(PROGRAMS / "quorate-agent.deb")
        os.environ["QUORATE_BIN"] = str(PROGRAMS)
        if any(entry.test for entry in plan):
            self.tests = str(shutil.copy(self.tests, PROGRAMS / "lab"))

    def resume(self, entry: Entry) -> bool:
        """Gives the present agent to nodes that the same test has left; False if there are none."""
        played = NODES / "played"
        if not played.exists() or played.read_text() != entry.table:
            return False
        listed = subprocess.check_output([LAB / "lab", "list"], text=True)
        rows = map(str.split, listed.splitlines())
        running = [name for name, _, state in rows if state != "down"]
        if running and (agent := os.environ.get("QUORATE_AGENT")):
            subprocess.run([LAB / "lab", "up", "--agent", agent, *running], check=True)
        return True

    def remove(self) -> None:
        subprocess.run([LAB / "lab", "down"], check=True)

    def play(self, entry: Entry, continues: bool) -> Outcome:
        env = {**os.environ, **entry.env, "LAB_PART": entry.part}
        env["LAB_SEED"] = "" if entry.seed is None else str(entry.seed)
        env.pop("LAB_CONTINUES", None)
        if continues:
            env["LAB_CONTINUES"] = "1"
        log = log_of(entry)
        log.parent.mkdir(parents=True, exist_ok=True)
        began = time.monotonic()
        exit_code = _follow(self.command(entry), env, log)
        seconds = round(time.monotonic() - began)
        if NODES.is_dir():
            (NODES / "played").write_text(entry.table)
            if exit_code:
                # The next entry removes the nodes, and a rare failure may not return for weeks.
                saved = node_logs_of(entry)
                subprocess.run([LAB / "lab", "save-logs", saved], check=False)
        return Outcome.of(entry, exit_code, log.read_text(errors="replace"), seconds)


def log_of(entry: Entry) -> Path:
    return LOGS / (re.sub(r"[^\w.]+", "-", entry.label).strip("-") + ".log")


def node_logs_of(entry: Entry) -> Path:
    return log_of(entry).with_suffix(".nodes")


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
            process_group=0,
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
            # A test that is ended by a signal does not end its own children.
            if process.poll() is None:
                _end_group(process)


def _end_group(process: subprocess.Popen[bytes]) -> None:
    """Lets scripts clean up for some seconds, and kills what is left."""
    os.killpg(process.pid, signal.SIGTERM)
    with suppress(subprocess.TimeoutExpired):
        process.wait(timeout=20)
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
