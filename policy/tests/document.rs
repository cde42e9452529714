//! The policy document: the annotated example, and a corpus of invalid documents with their exact
//! error messages.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use quorate_policy::document::{Document, Effect, MAX_DOCUMENT, MAX_PROBLEMS, PolicyHash, Problem};
use quorate_testkit::edit::EditText as _;

const FULL: &str = include_str!("data/full.toml");

#[test]
fn the_annotated_example_parses() {
    let document = Document::parse(FULL.as_bytes()).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(document.version(), 42);
    assert_eq!(document.people().len(), 9);
    assert_eq!(document.machines().len(), 3);
    assert_eq!(document.wallets().len(), 3);
    assert_eq!(document.addresses().len(), 2);
    assert_eq!(document.rules().len(), 9);
    assert_eq!(document.rules()[8].effect, Effect::Deny);
    let found = quorate_policy::lint::lint(&document, None);
    let [call] = found.as_slice() else {
        panic!("{found:?}");
    };
    assert!(call.to_string().starts_with("rule claim: its contract calls are not decoded"));
}

/// The example in docs/reference/policy.md parses and has no lint.
#[test]
fn the_example_of_the_manual_parses() {
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/policy.md");
    let manual = fs::read_to_string(manual).unwrap();
    let (_, example) = manual.split_once("```toml\n").unwrap();
    let (example, _) = example.split_once("```").unwrap();
    let document =
        Document::parse(example.as_bytes()).unwrap_or_else(|problems| panic!("{problems}"));
    let found: Vec<String> =
        quorate_policy::lint::lint(&document, None).iter().map(ToString::to_string).collect();
    assert_eq!(found, [""; 0]);
}

/// Returns the text of a problem as in a build without optional chain families.
fn without_optional_families(problem: &Problem) -> String {
    use quorate_policy::chain::{all_kinds, families};
    let notations = families().filter_map(|family| family.syntax());
    let notations = notations.flat_map(|it| [it.chain, it.address, it.asset].map(str::to_owned));
    let notations = notations.filter(|it| !it.is_empty());
    let released = quorate_policy::chain::Kind::ALL.len();
    let all = notations.chain(all_kinds().skip(released).map(|kind| format!("\"{kind}\"")));
    all.fold(problem.to_string(), |text, it| text.replace(&format!(", or {it}"), ""))
}

/// Every file under `data/bad` begins with its expected problems, one `#! ` line each.
#[test]
fn every_bad_document_reports_exactly_its_expected_problems() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/bad");
    let mut files: Vec<_> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    files.sort();
    let mut wrong = Vec::new();
    for file in &files {
        let text = fs::read_to_string(file).unwrap();
        let expected: Vec<&str> = text.lines().map_while(|line| line.strip_prefix("#! ")).collect();
        let found: Vec<String> = match Document::parse(text.as_bytes()) {
            Ok(_) => Vec::new(),
            Err(error) => error.problems.iter().map(without_optional_families).collect(),
        };
        if expected.is_empty() || expected != found {
            let name = file.file_name().unwrap().to_string_lossy().into_owned();
            wrong.push(format!(
                "{name}\n{}",
                found.iter().map(|line| format!("#! {line}\n")).collect::<String>()
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert_eq!(files.len(), 49);
}

/// Collects the keys of each kind of table by its path without indices, such as `rule.limits`.
fn keys_of(value: &toml::Value, kind: &str, found: &mut BTreeMap<String, BTreeSet<String>>) {
    match value {
        toml::Value::Table(table) => {
            for (key, below) in table {
                found.entry(kind.to_owned()).or_default().insert(key.clone());
                keys_of(below, format!("{kind}.{key}").trim_start_matches('.'), found);
            }
        }
        toml::Value::Array(items) => items.iter().for_each(|item| keys_of(item, kind, found)),
        _ => {}
    }
}

/// Extracts a table's path without indices, and its known keys, from an unknown-key error.
fn known_by_the_reader(problem: &Problem) -> (String, BTreeSet<String>) {
    let (table, _) = problem.path.rsplit_once('.').unwrap_or_default();
    let kind = table.split('.').map(|part| part.split('[').next().unwrap_or_default());
    let (_, known) = problem.message.split_once("expected one of: ").unwrap_or_default();
    let known = known.split(", ").map(str::to_owned).collect();
    (kind.collect::<Vec<_>>().join("."), known)
}

#[test]
fn any_unknown_key_anywhere_refuses_the_document() {
    let mut written = BTreeMap::new();
    keys_of(&toml::from_str(FULL).unwrap(), "", &mut written);
    // Add an unknown key after every line that sets a key, and in every inline table.
    let mut tried = 0;
    for (number, line) in FULL.lines().enumerate() {
        let trimmed = line.trim_start();
        let sets_a_key = trimmed.chars().next().is_some_and(|c| c.is_ascii_lowercase())
            && trimmed.contains('=')
            && !trimmed.contains("= [ #")
            && !trimmed.ends_with('[');
        let mut texts = Vec::new();
        if sets_a_key {
            texts.push(replace_line(number, &format!("{line}\nsurplus_{number} = 1")));
        }
        if !trimmed.starts_with('#') && line.contains("{ ") {
            texts.push(replace_line(number, &line.edit_first("{ ", "{ surplus = 1, ")));
        }
        for text in texts {
            let error = Document::parse(text.as_bytes()).unwrap_err();
            assert_eq!(error.problems.len(), 1, "{error}");
            assert!(error.problems[0].message.starts_with("unknown key"), "{error}");
            let (kind, mut known) = known_by_the_reader(&error.problems[0]);
            // Only optional families have it, and the example parses in every build.
            known.remove("fee_allowance");
            // They need a later schema than the example's.
            for key in ["budget", "delay_from", "hours", "max_change_index", "or", "prices"] {
                known.remove(key);
            }
            // Only earlier schemas have it in a rule.
            if kind == "rule" {
                known.remove("acknowledgements");
            }
            let missing: Vec<_> = known.difference(&written[&kind]).collect();
            assert!(missing.is_empty(), "the example lacks {missing:?} in [{kind}]");
            tried += 1;
        }
    }
    assert!(tried > 80, "{tried}");
}

fn replace_line(number: usize, with: &str) -> String {
    let lines = FULL.lines().enumerate().map(|(at, line)| if at == number { with } else { line });
    lines.collect::<Vec<_>>().join("\n")
}

/// TOML allows C1 control characters in comments, and terminals interpret them.
#[test]
fn a104_a_comment_cannot_hide_or_add_lines_on_a_screen() {
    for hidden in ['\u{85}', '\u{9b}', '\u{3164}', '\u{fe0f}', '\u{e0100}'] {
        let text = format!("# {hidden}\n{FULL}");
        let error = Document::parse(text.as_bytes()).unwrap_err();
        let message = format!(
            "line 1, column 3: invisible or direction-changing character U+{:04X}",
            u32::from(hidden)
        );
        assert_eq!(error.problems.iter().map(ToString::to_string).collect::<Vec<_>>(), [message]);
    }
}

#[test]
fn invalid_utf8_and_oversized_documents_are_refused() {
    let error = Document::parse(b"schema = 1\n\xff").unwrap_err();
    assert_eq!(
        error.to_string(),
        "policy document refused\n  line 1, column 1: document is not UTF-8 from byte 11 on"
    );
    let error = Document::parse(&vec![b'#'; MAX_DOCUMENT + 1]).unwrap_err();
    assert!(error.to_string().contains("document has 1048577 bytes; at most 1048576 are allowed"));
    assert!(Document::parse(b"").is_err());
    let nested = "a = ".to_owned() + &"[".repeat(100_000);
    assert!(Document::parse(nested.as_bytes()).is_err());
    let cut = FULL.char_indices().map(|(at, _)| at).step_by(97);
    for at in cut {
        // No truncation causes a panic.
        let _ = Document::parse(&FULL.as_bytes()[..at]);
    }
}

#[test]
fn at_most_a_hundred_problems_are_reported() {
    let keys: String = (0..50_000).map(|n| format!("k{n} = 1\n")).collect();
    let error = Document::parse(keys.as_bytes()).unwrap_err();
    assert_eq!(error.problems.len(), MAX_PROBLEMS);
    let hidden = "#\u{200b}".repeat(200_000);
    assert_eq!(Document::parse(hidden.as_bytes()).unwrap_err().problems.len(), MAX_PROBLEMS);
}

#[test]
fn the_hash_is_of_the_exact_bytes() {
    let hash = PolicyHash::of(FULL.as_bytes());
    assert_ne!(hash, PolicyHash::of(FULL.trim_end().as_bytes()));
    assert_eq!(hash, PolicyHash::from_bytes(*hash.as_bytes()));
    assert_eq!(hash.to_string().len(), 64);
}

#[test]
fn a_special_space_that_breaks_the_syntax_is_named() {
    let error = |text: &str| Document::parse(text.as_bytes()).unwrap_err().to_string();
    for text in [
        "schema\u{a0}= 4",
        "\u{a0}schema = 4",
        "schema =\u{a0}4",
        "schema = 4\u{a0}# four",
        "policy_id =\u{a0}'p'",
        "policy_id = 'p'\u{a0}",
        "a = { b = 'c',\u{a0}d = 1 }",
    ] {
        assert!(error(text).contains("U+00A0"), "{text}: {}", error(text));
    }
    assert!(!error("a = 'b\u{a0}c' d # e\u{a0}f").contains("U+00A0"));
}

#[test]
fn the_name_of_a_case_is_normalised() {
    let file = "[[case]]\nname = 'Rene\u{301} pays 1\u{a0}ETH'\ninitiator = 'a'\nwallet = 'w'\namount = '1 ETH'\nexpect = 'signed'";
    let cases = quorate_policy::trial::cases::Cases::parse(file.as_bytes()).unwrap();
    assert_eq!(cases.cases[0].name, "Ren\u{e9} pays 1 ETH");
}
