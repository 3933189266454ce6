"""Compares the catalogue with the tests, so that neither has what the other lacks."""

import os
import re
import subprocess

from . import CHECKOUT
from .catalogue import Catalogue


def differences(catalogue: Catalogue, program: str) -> list[str]:
    listed: dict[str, set[str]] = {}
    found = []
    for entry in catalogue.entries:
        if entry.test:
            listed.setdefault(entry.test, set()).update(filter(None, [entry.part]))
        elif not (CHECKOUT / entry.command.split()[0]).is_file():
            found.append(f"{entry.name}: there is no program {entry.command}")
    tests = {
        test
        for test in re.findall(r"(?m)^(\S+): test$", _output(program, "--list"))
        if test.split("::")[0] not in catalogue.benchmarks
    }
    found += [f"{test} is not in the catalogue" for test in tests - listed.keys()]
    found += [f"there is no test {test}" for test in listed.keys() - tests]
    for test in tests & listed.keys():
        output = _output(program, "--nocapture", "--exact", test)
        parts = set(re.findall(r"(?m)^part: (.*)$", output))
        found += [
            f"{test}: the part {part!r} is not in the catalogue"
            for part in parts - listed[test]
        ]
        found += [f"{test} has no part {part!r}" for part in listed[test] - parts]
    return sorted(found)


def _output(program: str, *args: str) -> str:
    # Without QUORATE_BIN, a test fails before it touches the lab.
    env = {"PATH": os.environ["PATH"]}
    command = [program, "--ignored", *args]
    done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
    return done.stdout
