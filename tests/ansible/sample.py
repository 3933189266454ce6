"""Prints the variables of Kubespray's sample inventory: sample.py REPOSITORY TAG...

A template is printed as its digest. A variable whose plain value differs between the releases is
left out, since either value may be a choice.
"""

import hashlib
import json
import subprocess
import sys
from collections import defaultdict

import yaml


def git(*arguments: str) -> str:
    return subprocess.run(["git", "-C", sys.argv[1], *arguments], check=True, capture_output=True, text=True).stdout


values: dict[str, set[str]] = defaultdict(set)
for tag in sys.argv[2:]:
    for path in git("ls-tree", "-r", "--name-only", tag, "inventory/sample/group_vars").splitlines():
        for name, value in (yaml.safe_load(git("show", f"{tag}:{path}")) or {}).items():
            text = json.dumps(value, separators=(",", ":"), sort_keys=True, ensure_ascii=False)
            is_template = "{{" in text or "{%" in text
            values[name].add(f"sha256:{hashlib.sha256(text.encode()).hexdigest()[:12]}" if is_template else text)
print(f"# The sample inventory of Kubespray {sys.argv[2]} to {sys.argv[-1]}, from tests/ansible/sample.py.")
for name, texts in sorted(values.items()):
    if sum(not text.startswith("sha256:") for text in texts) <= 1:
        print(*(f"{name} {text}" for text in sorted(texts)), sep="\n")
