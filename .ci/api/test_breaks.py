"""Tests the comparison of snapshots, and the search for breaks in the changelog."""

import unittest

from breaks import Break, find_breaks, is_named, unreleased_entries

BASELINE = """\
use Client = connect::Client

mod connect
struct Client { .. }
  impl Clone, From<(u8, u8)>
  fn wait(&self, Id) -> Result<State, Error>
struct Id(u8)
struct Options { timeout: u64 } #[non_exhaustive]
struct Query { map: Map<u8, u8>, limit: u32 }
  fn limit(&self) -> u32
enum State
  Waiting { until: u64 }
  Done
enum Stop #[non_exhaustive]
  Frozen
trait Store
  fn get(&self) -> u8;
  fn list(&self) -> u8

mod input
const fn read(&[u8]) -> u8
"""

CHANGELOG = """\
## 0.2.0 (unreleased)

* `Client::wait` takes a deadline.
* `Query` is slower, and Options is not in a code span.
* The module `input` is gone; so is the field
  `until` of `State::Waiting`.

## 0.1.7

* `Store::get` is required.
"""


def breaks_after(old: str, new: str) -> list[str]:
    assert old in BASELINE
    breaks = find_breaks({"client": BASELINE}, {"client": BASELINE.replace(old, new)})
    return [f"{found.path.removeprefix('client::')} {found.change.split()[0]}" for found in breaks]


class Comparison(unittest.TestCase):
    def test_additions_and_relaxations_break_nothing(self) -> None:
        for old, new in [
            ("mod input", "mod input\nstruct New"),
            ("impl Clone,", "impl Clone, Debug,"),
            ("  fn wait", "  const fn wait"),
            ("timeout: u64", "timeout: u64, retries: u8, .."),
            ("  Frozen", "  Frozen\n  Locked"),
            ("Stop #[non_exhaustive]", "Stop"),
            ("  Done", "  Done\n  fn is_done(&self) -> bool"),
            ("  fn list", "  fn count(&self) -> u8\n  fn list"),
            ("-> u8;", "-> u8"),
            ("Client { .. }", "Client(..)"),
        ]:
            with self.subTest(new):
                self.assertEqual(breaks_after(old, new), [])

    def test_each_kind_of_break_is_found(self) -> None:
        for old, new, expected in [
            ("use Client = connect::Client", "use Id = connect::Id", ["Client removed"]),
            ("\nmod input\nconst fn read(&[u8]) -> u8\n", "", ["input removed"]),
            ("const fn read", "fn read", ["input::read changed"]),
            ("&self, Id", "&self, u8", ["Client::wait changed", "connect::Client::wait changed"]),
            (" Clone,", "", ["Client::impl Clone removed", "connect::Client::impl Clone removed"]),
            ("Id(u8)", "Id(u8)\n  impl !Send", ["connect::Id::impl !Send added"]),
            ("Id(u8)", "Id(u16)", ["connect::Id::0 changed"]),
            ("{ timeout: u64 }", "{ .. }", ["connect::Options::timeout removed"]),
            ("limit: u32", "limit: u64", ["connect::Query::limit changed"]),
            ("limit: u32", "limit: u32, page: u8", ["connect::Query::page added"]),
            ("limit: u32", "limit: u32, ..", ["connect::Query no"]),
            ("  Done", "  Done\n  Void", ["connect::State::Void added"]),
            ("  Done", "  Done(u8)", ["connect::State::Done changed"]),
            ("until: u64", "until: u64, why: u8", ["connect::State::Waiting::why added"]),
            ("enum State", "enum State #[non_exhaustive]", ["connect::State no"]),
            ("  fn list", "  fn put(&self);\n  fn list", ["connect::Store::put added"]),
            ("list(&self) -> u8", "list(&self) -> u8;", ["connect::Store::list changed"]),
        ]:
            with self.subTest(old=old, new=new):
                self.assertEqual(breaks_after(old, new), expected)

    def test_a_renamed_type_is_one_break(self) -> None:
        self.assertEqual(breaks_after("Id", "RequestId"), ["connect::Id removed"])

    def test_one_unreleased_entry_must_name_the_item_and_its_member(self) -> None:
        entries = unreleased_entries(CHANGELOG)
        for names, expected in [
            (("Client", "wait"), True),
            (("State", "Waiting", "until"), True),
            ((), True),
            (("Client", "impl Clone"), False),
            (("Query", "wait"), False),
            (("Options",), False),
            (("Store", "get"), False),
        ]:
            with self.subTest(names):
                self.assertEqual(is_named(Break("client::input", names, "removed"), entries), expected)

    def test_a_changelog_without_an_unreleased_version_names_nothing(self) -> None:
        self.assertEqual(unreleased_entries(CHANGELOG.replace(" (unreleased)", "")), [])


if __name__ == "__main__":
    unittest.main()
