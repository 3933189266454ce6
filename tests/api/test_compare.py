"""Edits two small crates, and checks what the comparison reports of rustdoc's JSON for them."""

import subprocess
import tempfile
import unittest
from pathlib import Path

import compare

BASE = "mod inner { pub struct Id(pub u8); } pub use inner::Id;"
APP = """
pub mod spec {
    pub struct Node { pub port: u16 }
    pub struct Opaque { pub port: u16, secret: u8 }
    pub enum Role { Worker, Plane { votes: bool } }
    #[non_exhaustive] pub enum Open { First }
    #[derive(Clone)] pub struct Name;
    pub trait Host { fn run(&self); fn stop(&self) {} }
    impl Node { pub fn new<T: Copy>(port: u16, _: T) -> Self { Self { port } } }
}
pub use spec::Node;
pub fn find(_: base::Id, _: spec::Name) {}
pub fn serve() -> Result<(), std::convert::Infallible> { Ok(()) }
"""
HEADING = "## Public Rust types that have grown\n"


def document(directory: Path, base: str, app: str) -> Path:
    def run(program: str | Path, name: str, source: str, *flags: str) -> None:
        common = ["-", "--crate-name", name, "--crate-type=lib", "--edition=2024", "--out-dir=."]
        subprocess.run([program, *common, *flags], input=source.encode(), cwd=directory, check=True)

    rustdoc = Path(__file__).resolve().with_name("rustdoc")
    run("rustc", "base", base, "--emit=metadata", "--cap-lints=allow")
    run(rustdoc, "base", base)
    run(rustdoc, "app", app, "--extern=base=libbase.rmeta")
    return directory


class Comparison(unittest.TestCase):
    recorded: str

    @classmethod
    def setUpClass(cls) -> None:
        with tempfile.TemporaryDirectory() as directory:
            cls.recorded = compare.record(document(Path(directory), BASE, APP))

    def problems(self, edits: dict[str, str], rows: str = "", base: str = BASE) -> list[str]:
        app = APP
        for old, new in edits.items():
            self.assertEqual(app.count(old), 1, old)
            app = app.replace(old, new)
        with tempfile.TemporaryDirectory() as directory:
            crates = document(Path(directory), base, app)
            found = compare.problems(crates, self.recorded, HEADING + rows)
            return [problem.splitlines()[0] for problem in found]

    def test_lost_items_are_reported(self) -> None:
        edits = {
            "pub fn find": "fn find",
            "pub use spec::Node;": "",
            "#[derive(Clone)]": "",
            "Worker,": "",
            "fn stop(&self) {}": "fn stop(&self);",
        }
        found = self.problems(edits)
        for lost in ("find()", "Node", "spec::Name: impl Clone", "spec::Role: variant Worker"):
            self.assertIn(f"lost: app::{lost}", found)
        self.assertIn("lost: app::spec::Host: default stop", found)

    def test_never_is_the_same_as_infallible(self) -> None:
        self.assertEqual(self.problems({"std::convert::Infallible": "!"}), [])

    def test_changed_signatures_are_reported(self) -> None:
        edits = {"_: base::Id": "_: &base::Id", "T: Copy": "T: Copy + Send", "bool": "u8"}
        changed = ["Node: item new", "find()", "spec::Role: field Plane.votes"]
        self.assertEqual(self.problems(edits), [f"changed: app::{it}" for it in changed])

    def test_new_private_field_is_reported(self) -> None:
        edits = {"Node { pub port: u16 }": "Node { pub port: u16, id: u8 }"}
        self.assertIn("lost: app::Node: exhaustive", self.problems(edits))

    def test_grown_types_have_to_be_listed(self) -> None:
        edits = {
            "Node { pub port: u16 }": "Node { pub port: u16, pub host: u8 }",
            "Worker,": "Worker, Etcd,",
            "votes: bool": "votes: bool, leads: bool",
            "fn run(&self);": "fn run(&self); fn boot(&self);",
        }
        grown = [
            "Node: field host",
            "spec::Host: item boot",
            "spec::Role: field Plane.leads",
            "spec::Role: variant Etcd",
        ]
        expected = [f"grown, and not listed: app::{it}" for it in grown]
        self.assertEqual(self.problems(edits, "| `Role` | `host` |\n| `Node` | `id` |"), expected)
        rows = "| `app::spec::Node`, `Host` | `host`, `boot` |\n| `Role` | `Etcd`, `leads` |"
        self.assertEqual(self.problems(edits, rows), [])

    def test_moves_and_additions_are_accepted(self) -> None:
        edits = {
            "#[derive(Clone)] pub struct Name;": "pub use base::Label as Name;",
            "pub use spec::Node;": "pub type Node = spec::Node; pub fn more() {}",
            "<T: Copy>(port: u16, _: T) -> Self": "<U>(port: u16, _: U) -> Node where U: Copy",
            "secret: u8": "secret: u8, pub more: u8",
            "First": "First, Second",
            "fn run(&self);": "fn run(&self); fn boot(&self) {}",
        }
        base = """
            pub mod ids { pub struct Id(pub u8); } pub use ids::*;
            mod labels { #[derive(Clone)] pub struct Label; } pub use labels::Label;
        """
        self.assertEqual(self.problems(edits, base=base), [])


if __name__ == "__main__":
    unittest.main()
