"""Reads the public API of crates from rustdoc's JSON, in a form that survives moves of code."""

import json
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

Json = dict[str, Any]

# The other automatic traits are unstable, or change with any private field.
AUTOMATIC = {"Send", "Sync"}
TYPES = {"struct", "enum", "union", "trait", "type_alias"}


@dataclass
class Item:
    """A public type, trait, function, constant or macro."""

    paths: list[str]
    signature: str
    # Such as `field port` and `fn new`, with their types. A property, such as `impl Clone` or
    # `exhaustive`, has an empty one.
    members: dict[str, str]


@dataclass(frozen=True)
class Definition:
    """An entry of a crate's index."""

    crate: str
    id: int


def tagged(value: str | Json) -> tuple[str, Any]:
    """Returns the variant and the content of one of rustdoc's enums."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


class Crates:
    """The crates of a directory, with all public paths of each item."""

    def __init__(self, directory: Path, preferred: Collection[str]) -> None:
        """Names an item by a path in `preferred` if it has one, and otherwise by its shortest."""
        self.crates: dict[str, Json] = {
            file.stem: json.loads(file.read_bytes()) for file in sorted(directory.glob("*.json"))
        }
        self.defined: dict[tuple[str, ...], Definition] = {}
        for name, crate in self.crates.items():
            for number, summary in crate["paths"].items():
                if summary["crate_id"] == 0 and number in crate["index"]:
                    self.defined[summary["kind"], *summary["path"]] = Definition(name, int(number))
        self.paths: dict[Definition | str, set[str]] = {}
        for name, crate in self.crates.items():
            self.walk(Definition(name, crate["root"]), name, ())
        self.names = {
            item: min(paths, key=lambda path: (path not in preferred, path.count(":"), path))
            for item, paths in self.paths.items()
        }

    def entry(self, item: Definition) -> Json:
        entry: Json = self.crates[item.crate]["index"][str(item.id)]
        return entry

    def find(self, crate: str, number: int) -> Definition | str:
        """Returns the definition that a crate refers to, or the name of a dependency's item."""
        summary = self.crates[crate]["paths"].get(str(number))
        if summary is None or summary["crate_id"] == 0:
            if str(number) in self.crates[crate]["index"]:
                return Definition(crate, number)
            return "private " + (summary["path"][-1] if summary else "item")
        owner, *_, name = path = summary["path"] * (2 if len(summary["path"]) == 1 else 1)
        if found := self.defined.get((summary["kind"], *summary["path"])):
            return found
        # Private modules of dependencies are renamed without notice.
        if owner not in ("std", "core", "alloc"):
            return f"{owner}::{name}"
        return f"{path[1]}::{name}" if name in ("Error", "Result", "Write") else str(name)

    def children(self, module: Definition) -> Iterator[tuple[str, Definition | str]]:
        """Yields the public names of a module, including its re-exports."""
        inner = tagged(self.entry(module)["inner"])[1]
        for number in inner.get("items", inner.get("variants")):
            child = Definition(module.crate, number)
            kind, content = tagged(self.entry(child)["inner"])
            if kind == "use":
                target = self.find(module.crate, content["id"])
                if not content["is_glob"]:
                    yield content["name"], target
                elif isinstance(target, Definition):
                    yield from self.children(target)
                else:
                    yield f"{target}::*", target
            elif kind != "impl":
                yield self.entry(child)["name"], child

    def walk(self, module: Definition, path: str, parents: tuple[Definition, ...]) -> None:
        for name, child in self.children(module):
            child, kind = self.behind_alias(child), ""
            if isinstance(child, Definition):
                kind = tagged(self.entry(child)["inner"])[0]
                if kind == "module":
                    if child not in parents:
                        self.walk(child, f"{path}::{name}", (*parents, module))
                    continue
            # A function or a macro may have the name of a type.
            suffix = {"function": "()", "macro": "!"}.get(kind, "")
            self.paths.setdefault(child, set()).add(f"{path}::{name}{suffix}")

    def behind_alias(self, item: Definition | str) -> Definition | str:
        """Returns B for `type A = B`, which keeps a former name as a re-export does."""
        if isinstance(item, Definition) and (alias := self.entry(item)["inner"].get("type_alias")):
            path = alias["type"].get("resolved_path")
            if path and not path["args"]:
                return self.behind_alias(self.find(item.crate, path["id"]))
        return item


@dataclass(frozen=True)
class Printer:
    """Prints types without what a caller cannot notice: aliases, and names of parameters."""

    crates: Crates
    crate: str
    # What `Self` and each type parameter are printed as.
    scope: dict[str, str] = field(default_factory=dict)

    def within(self, generics: Json) -> Printer:
        scope = dict(self.scope)
        for parameter in generics["params"]:
            if "lifetime" not in parameter["kind"]:
                scope[parameter["name"]] = f"T{len(scope.keys() - {'Self'})}"
        return replace(self, scope=scope)

    def generics(self, generics: Json) -> str:
        """Prints the parameters and their bounds, the same whether `where` has them or not."""
        bounds: dict[str, list[Json]] = {}
        for parameter in generics["params"]:
            kind, content = tagged(parameter["kind"])
            if kind != "lifetime" and not content.get("is_synthetic"):
                bounds[self.scope[parameter["name"]]] = list(content.get("bounds", []))
        for predicate in generics["where_predicates"]:
            if bound := predicate.get("bound_predicate"):
                bounds.setdefault(self.type(bound["type"]), []).extend(bound["bounds"])
        printed = (f"{name}: {self.bounds(of)}".rstrip(": ") for name, of in bounds.items())
        return f"<{', '.join(printed)}>" if bounds else ""

    def bounds(self, bounds: list[Json]) -> str:
        printed = set()
        for kind, content in map(tagged, bounds):
            if kind == "trait_bound":
                printed.add("?" * (content["modifier"] == "maybe") + self.path(content["trait"]))
            elif content == "'static":
                printed.add(content)
        return " + ".join(sorted(printed))

    def path(self, path: Json) -> str:
        item = self.crates.find(self.crate, path["id"])
        if isinstance(item, str):
            return item + self.arguments(path["args"])
        entry = self.crates.entry(item)
        if alias := entry["inner"].get("type_alias"):
            given = path["args"]["angle_bracketed"]["args"] if path["args"] else []
            types = (self.type(argument["type"]) for argument in given if "type" in argument)
            inside = Printer(self.crates, item.crate)
            for parameter in alias["generics"]["params"]:
                if kind := parameter["kind"].get("type"):
                    value = next(types, "") or inside.type(kind["default"])
                    inside.scope[parameter["name"]] = value
            return inside.type(alias["type"])
        name = self.crates.names.get(item, f"private {entry['name']}")
        return name + self.arguments(path["args"])

    def arguments(self, arguments: Json | None) -> str:
        if arguments is None:
            return ""
        kind, content = tagged(arguments)
        if kind == "parenthesized":
            return self.call(content["inputs"], content["output"])
        printed = []
        for kind, argument in map(tagged, content["args"]):
            if kind == "type":
                printed.append(self.type(argument))
            elif kind == "const":
                printed.append(argument["expr"])
            elif argument == "'static":
                printed.append(argument)
        for constraint in content["constraints"]:
            kind, bound = tagged(constraint["binding"])
            value = self.type(bound["type"]) if kind == "equality" else self.bounds(bound)
            printed.append(f"{constraint['name']} = {value}")
        return f"<{', '.join(printed)}>" if printed else ""

    def call(self, inputs: list[Json], output: Json | None) -> str:
        result = f" -> {self.type(output)}" if output else ""
        return f"({', '.join(map(self.type, inputs))}){result}"

    def function(self, function: Json) -> str:
        inside = self.within(function["generics"])
        inputs = function["sig"]["inputs"]
        words = [word for word in ("async", "unsafe") if function["header"][f"is_{word}"]]
        words.append("method" if inputs and inputs[0][0] == "self" else "fn")
        call = inside.call([of for _, of in inputs], function["sig"]["output"])
        return " ".join(words) + inside.generics(function["generics"]) + call

    def type(self, value: Json) -> str:
        kind, it = tagged(value)
        match kind:
            case "resolved_path":
                return self.path(it)
            case "primitive" if it == "never":
                # Both are the same type since Rust 1.100, and older records have this name.
                return "Infallible"
            case "generic" | "primitive":
                return self.scope.get(it, str(it))
            case "borrowed_ref" | "raw_pointer":
                lifetime = "'static " * (it.get("lifetime") == "'static")
                sign = "&" if kind == "borrowed_ref" else "*"
                return f"{sign}{lifetime}{'mut ' * it['is_mutable']}{self.type(it['type'])}"
            case "tuple":
                return self.call(it, None)
            case "slice":
                return f"[{self.type(it)}]"
            case "array":
                return f"[{self.type(it['type'])}; {it['len']}]"
            case "impl_trait":
                return f"impl {self.bounds(it)}"
            case "dyn_trait":
                return "dyn " + " + ".join(sorted(self.path(of["trait"]) for of in it["traits"]))
            case "function_pointer":
                return "fn" + self.call([of for _, of in it["sig"]["inputs"]], it["sig"]["output"])
            case "qualified_path":
                return f"{self.type(it['self_type'])}::{it['name']}"
        raise ValueError(f"rustdoc has a kind of type that is not known here: {kind}")


class Describer:
    """Collects the signature and the members of one item."""

    def __init__(self, crates: Crates, item: Definition) -> None:
        self.crates, self.item = crates, item
        self.members: dict[str, str] = {}
        entry = crates.entry(item)
        kind, it = tagged(entry["inner"])
        self.printer = Printer(crates, item.crate)
        self.signature = kind
        if kind in TYPES:
            self.printer = self.printer.within(it["generics"])
            self.signature += self.printer.generics(it["generics"])
        match kind:
            case "struct":
                self.signature += self.fields(entry, "")
            case "enum":
                self.variants(entry)
            case "trait":
                self.trait(it)
            case "function":
                self.signature = self.printer.function(it)
                self.mark("const", it["header"]["is_const"])
            case "constant" | "static" | "type_alias":
                self.signature += f": {self.printer.type(it['type'])}"
        if kind in TYPES:
            for block in self.entries(it.get("impls", it.get("implementations", []))):
                self.implementation(block["inner"]["impl"], kind == "trait")

    def entries(self, numbers: list[int | None]) -> list[Json]:
        index = self.crates.crates[self.item.crate]["index"]
        return [index[str(number)] for number in numbers if str(number) in index]

    def mark(self, member: str, is_present: bool) -> None:
        if is_present:
            self.members[member] = ""

    def fields(self, entry: Json, variant: str) -> str:
        """Records the fields of a struct or a variant, and returns the brackets around them."""
        form, it = tagged(tagged(entry["inner"])[1]["kind"])
        if it is None:
            numbers, is_public, brackets = [], True, ""
        elif form == "tuple":
            numbers, is_public, brackets = it, None not in it, "()"
        else:
            numbers, is_public, brackets = it["fields"], not it["has_stripped_fields"], "{}"
        for member in self.entries(numbers):
            name = f"{variant}.{member['name']}".lstrip(".")
            self.members[f"field {name}"] = self.printer.type(member["inner"]["struct_field"])
        is_exhaustive = is_public and "non_exhaustive" not in entry["attrs"]
        self.mark(f"exhaustive {variant}".strip(), is_exhaustive)
        return brackets if is_exhaustive else ""

    def variants(self, entry: Json) -> None:
        self.mark("exhaustive", "non_exhaustive" not in entry["attrs"])
        for variant in self.entries(entry["inner"]["enum"]["variants"]):
            self.members[f"variant {variant['name']}"] = self.fields(variant, variant["name"])

    def trait(self, trait: Json) -> None:
        self.signature += f": {self.printer.bounds(trait['bounds'])}".rstrip(": ")
        self.mark("dyn", trait["is_dyn_compatible"])
        for member in self.entries(trait["items"]):
            self.associated(member, self.printer)
            kind, it = tagged(member["inner"])
            default = {"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]
            self.mark(f"default {member['name']}", bool(it[default]))

    def associated(self, member: Json, printer: Printer) -> None:
        kind, it = tagged(member["inner"])
        if kind == "function":
            signature = printer.function(it)
            self.mark(f"const {member['name']}", it["header"]["is_const"])
        else:
            signature = printer.type(it["type"]) if it["type"] else printer.bounds(it["bounds"])
        self.members[f"item {member['name']}"] = signature

    def implementation(self, block: Json, is_of_trait: bool) -> None:
        if block["blanket_impl"] or block["is_negative"]:
            return
        printer = Printer(self.crates, self.item.crate).within(block["generics"])
        target = printer.scope["Self"] = printer.type(block["for"])
        members = self.entries(block["items"])
        if block["trait"] is None:
            for member in members:
                self.associated(member, printer)
            return
        trait = printer.path(block["trait"])
        if trait.startswith("Structural") or (block["is_synthetic"] and trait not in AUTOMATIC):
            return
        name = f"impl{printer.generics(block['generics'])} {trait}"
        if is_of_trait or target != self.crates.names[self.item]:
            name += f" for {target}"
        types = {it["name"]: it["inner"].get("assoc_type") for it in members}
        self.members[name] = ", ".join(
            f"{key} = {printer.type(it['type'])}" for key, it in sorted(types.items()) if it
        )


def read(directory: Path, preferred: Collection[str] = ()) -> dict[str, Item]:
    """Returns the public items of the crates in a directory, by name."""
    crates = Crates(directory, preferred)
    items = {}
    for item, name in crates.names.items():
        paths = sorted(crates.paths[item])
        if isinstance(item, str):
            items[name] = Item(paths, item, {})
        else:
            described = Describer(crates, item)
            items[name] = Item(paths, described.signature, described.members)
    return items
