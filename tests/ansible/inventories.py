"""Writes seeded inventories, and prints what ansible-inventory reads in each: inventories.py COUNT

A line of the output has the files of one inventory, its first control plane, and the groups and
variables of each host. The tests of `quorate spec import` read these lines.
"""

import json
import os
import random
import sys
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

# Otherwise Ansible only warns of an inventory that it cannot read.
os.environ["ANSIBLE_INVENTORY_ANY_UNPARSED_IS_FAILED"] = "true"
os.environ["ANSIBLE_DUPLICATE_YAML_DICT_KEY"] = "ignore"

from ansible.cli.inventory import InventoryCLI

# Spellings that parsers disagree on. Each is valid wherever its format has a value.
INI_VALUES = """true|True|FALSE|yes|None|null|007|00|0x1F|0o17|1_000|-3|+4|1.30|1e3|.5|1:30|10.0.0.1|v1.2
|'a b'|"a#b"|a#b|5 # five|a # kept|'a' # dropped|a;b|a=b||[1, 'b']|[a, b]|['a',]|(1, 2)|(1)|1, 2|()
|{'a': True, 'b': [None]}|{"a": true}|{1: 2}|'a' 'b'|"a\\tb\\q"|'\\u00e9'|{{ other }}|'{{ other }}'|é""".replace("\n", "").split("|")
YAML_VALUES = """true|yes|On|NO|y|n|tRue|~|null|Null|0644|089|0o17|0x1F|0b11|1_000|-3|+4|1.30|1e3|1.5e+3|.5
|1:30|22:22|1:70|10.0.0.1|2024-01-02|'yes'|"5"|!!str 5|!!int '5'|''|a#b|'a b'|[a, 1, no]|{a: 1, a: 2}|{on: 1, 2: b}
|{<<: {a: 1, b: 1}, b: 2}|{b: 2, <<: [{a: 1, b: 1}, {a: 3, c: 3}]}|'{{ other }}'|"a\\tb"|é""".replace("\n", "").split("|")
PLANES = ["cp2", "cp1", "cp[3:4]", "cp5:2205", "192.0.2.[7:8]"]
WORKERS = ["w1", "w2:2202", "w[08:10]", "w[1:5:2]", "w-[a:b]", "r[1:2]n[:1]", "w[1:2]:2299", "cp1"]
GROUPS = ["a_rack", "k8s_cluster", "site", "zone_b", "Edge"]


@dataclass
class Group:
    hosts: list[str] = field(default_factory=list)
    children: list[str] = field(default_factory=list)


class Writer:
    """Writes the files of one inventory."""

    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.count = 0
        self.groups = {
            "kube_control_plane": Group(self.some(PLANES, 1, 2)),
            "kube_node": Group(self.some(WORKERS, 1, 2)),
        }
        named = [host for group in self.groups.values() for host in group.hosts]
        if self.chance(0.3):
            # Its first control plane may then be that of a child.
            self.groups = {"old": Group(["cp9"]), "new": Group(["cp8"]), **self.groups}
            self.groups["kube_control_plane"] = Group(self.some(PLANES, 0, 1), self.some(["old", "new"], 2, 2))
        for name in self.some(GROUPS, 1, 4):
            # Only earlier groups become children, so there is no cycle.
            group = Group(self.some(named, 0, 2), self.some(list(self.groups), 0, 2))
            if name == "k8s_cluster":
                # As Kubespray defines it. Its playbooks would add the nodes that it lacks.
                group.children = ["kube_control_plane", "kube_node"]
            self.groups[name] = group

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def some(self, items: list[str], least: int, most: int) -> list[str]:
        return self.random.sample(items, min(len(items), self.random.randint(least, most)))

    def variables(self, is_ini: bool, most: int, of_group: bool = False) -> list[tuple[str, str]]:
        """Returns names and the texts of values. Most values show where they were written."""
        self.count += 1
        n, pick = self.count, self.random.choice
        odd = INI_VALUES if is_ini else YAML_VALUES
        choices = {
            "kube_pods_subnet": pick([f"10.{n}.0.0/16", f'"10.{n}.0.0/16"']),
            "ansible_user": f"user{n}",
            "ansible_port": pick([f"{2000 + n}", f"'{2000 + n}'"]),
            "kubelet_max_pods": f"{n + 20}",
            "kube_encrypt_secret_data": pick(["True", "False", "true", "false", "yes", '"true"', "'{{ a | b }}'"]),
            "node_labels": pick([f"{{'rack': 'r{n}'}}", f"{{'rack': {n}, 'gpu': True}}", f"rack=r{n}"]),
            "one": pick(odd),
            "two": pick(odd),
            "three": pick(odd),
        }
        chosen = [(name, choices[name]) for name in self.some(list(choices), 0, most)]
        if of_group and self.chance(0.25):
            chosen.append(("ansible_group_priority", pick(["0", "5"])))
        return chosen

    def ini(self) -> str:
        sections = [["[all:vars]"] + [f"{name}={text}" for name, text in self.variables(True, 4)]]
        for name, group in self.groups.items():
            sections.append([f"[{name}]" + self.random.choice(["", " # hosts"])] + [self.ini_host(it) for it in group.hosts])
            if group.children:
                sections.append([f"[{name}:children]"] + [it + self.random.choice(["", " # child"]) for it in group.children])
            if variables := self.variables(True, 3, of_group=True):
                equals = self.random.choice(["=", " = "])
                sections.append([f"[{name}:vars]", "; comment"] + [key + equals + text for key, text in variables])
        self.random.shuffle(sections)
        lines = [self.ini_host(it) for it in self.some(["lone", "w1", "[2001:db8::1]:22", "2001:db8::2"], 0, 1)]
        return self.random.choice(["\n", "\n", "\r\n"]).join(lines + [line for it in sections for line in it] + [""])

    def ini_host(self, pattern: str) -> str:
        words = [pattern]
        for name, text in self.variables(True, 2):
            escaped = text.replace("\\", "\\\\").replace('"', '\\"')
            words.append(f"{name}={text}" if " " not in text and self.chance(0.5) else f'{name}="{escaped}"')
        return " ".join(words) + self.random.choice(["", "", " # comment"])

    def yaml(self) -> str:
        def flow(variables: list[tuple[str, str]]) -> str:
            return "{" + ", ".join(f"{name}: {text}" for name, text in variables) + "}"

        def group(name: str, indent: str, children: list[str]) -> list[str]:
            hosts = self.groups[name].hosts if name in self.groups else self.some(["lone", "w1"], 0, 1)
            parts = [
                [f"{indent}  vars: {flow(self.variables(False, 3, of_group=name != 'all'))}"],
                [f"{indent}  hosts:"] + [f"{indent}    '{it}': {flow(self.variables(False, 2))}" for it in hosts],
                [f"{indent}  children:"] + children,
            ]
            self.random.shuffle(parts)
            return [f"{indent}{name}:"] + [line for part in parts for line in part]

        def tree(name: str, indent: str) -> list[str]:
            if name in written:
                return [f"{indent}{name}:"]
            written.add(name)
            return group(name, indent, [it for child in self.groups[name].children for it in tree(child, indent + "    ")])

        written: set[str] = set()
        names = self.some(list(self.groups), len(self.groups), len(self.groups))
        split = self.random.randint(0, len(names))
        lines = group("all", "", [line for name in names[:split] for line in tree(name, "    ")])
        return "\n".join(lines + [line for name in names[split:] for line in tree(name, "")] + [""])

    def variable_files(self) -> dict[str, str]:
        owners = [f"group_vars/{it}" for it in self.some(["all", "all", "ungrouped", *self.groups], 1, 4)]
        owners += [f"host_vars/{it}" for it in self.some(["cp1", "cp2", "w1", "w09"], 0, 2)]
        endings = [".yml", ".yaml", "/a.yml", "/b", "/Z.yaml", "/c/d.yml", "/e.txt", "/.f.yml", "/g.yml~", "/h.d/i.yml"]
        files = {}
        for path in (owner + ending for owner in owners for ending in self.some(endings, 1, 2)):
            variables = self.variables(False, 3) + self.variables(False, 1)
            lines = [f"{name}: {text}" for name, text in variables]
            if self.chance(0.2):
                lines += ["base: &base {a: 1, b: [2]}", "two:", "  <<: *base", "  a: >-", "    x", "    y"]
            files[path] = "\n".join(self.some(["---"], 0, 1) + lines + [""])
        return files


def ansible_inventory(source: Path) -> Any:
    """Runs the command in a child process, which saves the time of its imports."""
    output = source.parent.parent / "answer.json"
    if (child := os.fork()) == 0:
        os.chdir(output.parent)
        log = os.open("log", os.O_WRONLY | os.O_CREAT)
        os.dup2(log, 2)
        try:
            InventoryCLI.cli_executor(["ansible-inventory", "-i", str(source), "--list", "--output", str(output)])
        except SystemExit as end:
            os._exit(1 if end.code else 0)
    if os.waitpid(child, 0)[1] != 0:
        sys.exit(f"{source.read_text()}\n{(output.parent / 'log').read_text()}")
    return json.loads(output.read_text())


def case(seed: int) -> dict[str, Any]:
    writer = Writer(seed)
    source, text = ("hosts.yaml", writer.yaml()) if seed % 2 else ("hosts.ini", writer.ini())
    files = {source: text, **writer.variable_files()}
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary, "inventory")
        for name, content in files.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_bytes(content.encode())
        answer = ansible_inventory(directory / source)
    variables = answer.pop("_meta")["hostvars"]

    def members(group: str) -> list[str]:
        queue, hosts = [group], []
        for name in queue:
            hosts += answer.get(name, {}).get("hosts", [])
            queue += answer.get(name, {}).get("children", [])
        return hosts

    hosts = {
        host: {"groups": [it for it in sorted(answer) if host in members(it)], "variables": variables.get(host, {})}
        for host in members("all")
    }
    return {"seed": seed, "source": source, "files": files, "first": members("kube_control_plane")[0], "hosts": hosts}


if __name__ == "__main__":
    for number in range(int(sys.argv[1])):
        print(json.dumps(case(number), separators=(",", ":"), sort_keys=True), flush=True)
