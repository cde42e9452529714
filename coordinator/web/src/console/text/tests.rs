use std::{collections::BTreeSet, fs, path::Path};

use quorate_coordinator_store::state::State;
use quorate_policy::{
    chain::Kind,
    compare::{KEYS, PARTS},
};

use super::*;

/// Returns every key with its placeholders, leaving out the special forms for single numbers.
fn shape(files: &[&str]) -> BTreeSet<(String, Vec<usize>)> {
    let mut keys = BTreeSet::new();
    for file in files {
        DeTable::parse(file).unwrap();
        for key in read(file).into_keys() {
            assert!(keys.insert(key.clone()), "{key} is in two files");
        }
    }
    let blanks = |text: &str| (0..10).filter(|n| text.contains(&format!("{{{n}}}"))).collect();
    let all = read_all(files).into_iter().filter(|(key, _)| !key.ends_with(char::is_numeric));
    all.map(|(key, text)| (key, blanks(&text))).collect()
}

#[test]
fn every_language_has_every_key() {
    let english = shape(LANGUAGES[0].1);
    for (tag, files) in LANGUAGES {
        let own = shape(files);
        let odd: Vec<_> = own.symmetric_difference(&english).collect();
        assert!(odd.is_empty(), "{tag}: {odd:?}");
    }
}

#[test]
fn every_used_key_exists_and_none_is_unused() {
    let mut source = String::new();
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders = vec![root.join("templates"), root.join("src/console")];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_file() {
                source.push_str(&fs::read_to_string(path).unwrap());
            } else if !path.ends_with("text") {
                folders.push(path);
            }
        }
    }
    let english: BTreeSet<String> = shape(LANGUAGES[0].1).into_iter().map(|it| it.0).collect();
    let table = |key: &str| key.split_once('.').map(|it| it.0.to_owned());
    let tables: BTreeSet<_> = english.iter().map(|key| table(key)).collect();
    let is_file = |text: &str| {
        [".html", ".toml", ".csv", ".js", ".json"].iter().any(|end| text.ends_with(end))
    };
    let quoted = source
        .split('"')
        .filter(|text| tables.contains(&table(text)) && !is_file(text) && !text.ends_with('.'));
    let mut asked: BTreeSet<String> = quoted.map(str::to_owned).collect();
    asked.extend(PARTS.iter().map(|(part, _)| format!("part.{part}")));
    asked.extend(KEYS.iter().map(|(key, _)| format!("key.{key}")));
    asked.extend(State::ALL.map(|state| format!("state.{state}")));
    asked.extend(quorate_policy::chain::all_kinds().map(|kind: Kind| format!("kind.{kind}")));
    assert_eq!(Vec::from_iter(asked.difference(&english)), [""; 0], "missing");

    let by_word =
        |table: String| table == "script" || source.contains(&format!("name(\"{table}\""));
    let idle = english.difference(&asked).filter(|key| !table(key).is_some_and(by_word));
    assert_eq!(Vec::from_iter(idle), [""; 0], "idle");
}

#[test]
fn the_most_preferred_available_language_is_chosen() {
    for (preferences, tag) in [
        ("", "en"),
        ("de, ZH-cn;q=0.8, en;q=0.75", "zh-Hans"),
        ("en;q=0.5,zh", "zh-Hans"),
        ("en,zh;q=1.0", "en"),
        ("zh;q=0.0", "en"),
        (";;,<b>", "en"),
    ] {
        assert_eq!(Text::choose(preferences).tag(), tag, "{preferences}");
    }
}

#[test]
fn placeholders_in_values_are_not_expanded() {
    assert_eq!(Text(ENGLISH).fill("payment.to", &[&"{1}", &"{0}"]), "{1} to {0}");
}
