//! Checks that `quorate` accepts every command in the documentation. Commands in code blocks must
//! be complete; inline commands may be partial. `.ci/manual.sh` has the other checks of the manual.
#![expect(
    clippy::expect_used,
    clippy::arithmetic_side_effects,
    reason = "a test should panic at the point of failure"
)]

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::error::{ContextKind, ErrorKind};
use cli::args::command;

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// The annotated examples, from which the book generates the configuration reference.
const CONFIGURATIONS: [&str; 4] = [
    "signer-node/node.full.toml",
    "coordinator/coordinator.full.toml",
    "chain-services/relayer/relayer.full.toml",
    "chain-services/watcher/watcher.full.toml",
];

/// Returns the path and text of the README, every page under `docs/` and the annotated examples.
fn pages() -> Vec<(PathBuf, String)> {
    let root = repository();
    let mut paths = vec![root.join("README.md")];
    let mut folders = vec![root.join("docs")];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).expect("a directory") {
            let path = entry.expect("an entry").path();
            if path.is_dir() { folders.push(path) } else { paths.push(path) }
        }
    }
    paths.retain(|path| path.extension().is_some_and(|end| end == "md"));
    paths.extend(CONFIGURATIONS.map(|file| root.join(file)));
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).expect("a page");
        (path, text)
    };
    paths.into_iter().map(read).collect()
}

/// Splits a command into words. Double quotes keep spaces inside a word.
fn words(command: &str) -> Vec<String> {
    // A quote that was opened or closed outside this command, as in `"$(quorate …)"`, groups nothing.
    let is_balanced = command.matches('"').count().is_multiple_of(2);
    let mut is_quoted = false;
    let words = command.split(|c: char| {
        is_quoted ^= is_balanced && c == '"';
        c.is_whitespace() && !is_quoted
    });
    words.map(|word| filled(word.replace('"', ""))).filter(|word| !word.is_empty()).collect()
}

/// Replaces a placeholder whose format the argument parser checks.
fn filled(word: String) -> String {
    match word.as_str() {
        "CLUSTER_ID" => "c-01".to_owned(),
        "CODE" => "0".repeat(32),
        "N" | "NONCE" => "1".to_owned(),
        "NAME" => "north".to_owned(),
        "FINGERPRINT" | "HASH" | "PIN" | "RECOVERY_KEY" | "RETRY" | "SHARING" | "TRANSFER" => {
            "0".repeat(64)
        }
        _ => word,
    }
}

/// Extracts the `quorate` commands from one shell line.
fn commands(line: &str) -> Vec<Vec<String>> {
    line.split([';', '|', '&', '(', ')', '>', '#'])
        .map(|part| words(&part.replace('`', "")))
        .filter_map(|words: Vec<String>| {
            let at = words.iter().position(|word| word == "quorate")?;
            // Only shell keywords may precede the command, as in `for …; do quorate …`.
            let shell = ["do", "while", "until", "if", "then", "!"];
            let before = words.get(..at)?;
            let ours = before.iter().all(|word| shell.contains(&word.as_str()));
            (ours && words.len() > 1).then(|| words.get(at..).unwrap_or_default().to_vec())
        })
        .collect()
}

/// Returns the lines of fenced blocks, with continuation lines joined, and the inline code spans.
fn pieces(page: &str) -> (Vec<String>, Vec<String>) {
    let (mut blocks, mut quoted) = (Vec::new(), Vec::new());
    let (mut inside, mut held) = (false, String::new());
    for line in page.lines() {
        if line.starts_with("```") {
            inside = !inside;
        } else if let (true, Some(begun)) = (inside, line.strip_suffix('\\')) {
            held.push_str(begun);
        } else if inside {
            held.push_str(line);
            blocks.push(std::mem::take(&mut held));
        } else {
            quoted.extend(line.split('`').skip(1).step_by(2).map(str::to_owned));
        }
    }
    (blocks, quoted)
}

/// Returns the number of commands on a page and an error for each invalid one.
fn problems(parser: &mut clap::Command, page: &str) -> (usize, Vec<String>) {
    let (blocks, quoted) = pieces(page);
    let mut count = 0;
    let mut problems = Vec::new();
    let mut look = |text: &str, whole: bool| {
        for words in commands(text) {
            count += 1;
            let Err(error) = parser.try_get_matches_from_mut(&words) else {
                continue;
            };
            let kind = error.kind();
            let wrong = matches!(kind, ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument);
            // The value of a shell variable or a command substitution is unknown here.
            let value = error.get(ContextKind::InvalidValue).map(ToString::to_string);
            let is_expanded = value.is_some_and(|value| value.starts_with('$'));
            if wrong || (whole && kind != ErrorKind::DisplayHelp && !is_expanded) {
                problems.push(format!("`{}`: {error}", words.join(" ")));
            }
        }
    };
    for text in &blocks {
        look(text, true);
    }
    for text in quoted.iter().filter(|text| text.starts_with("quorate ")) {
        look(text, false);
    }
    (count, problems)
}

#[test]
fn every_documented_command_parses() {
    let mut parser = command();
    let mut all = 0;
    let mut wrong = Vec::new();
    for (path, page) in pages() {
        let (count, problems) = problems(&mut parser, &page);
        all += count;
        wrong.extend(problems.iter().map(|problem| format!("{}: {problem}", path.display())));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(all > 80, "commands were found: {all}");
}

#[test]
fn a_wrong_command_is_found() {
    let mut parser = command();
    for page in [
        "```sh\nfor n in 1 2; do quorate node statuss; done\n```",
        "```sh\nx=$(quorate proposal list --all | awk 1)\n```",
        "```sh\nquorate backup create \\\n  --out backups\n```",
        "Run `quorate cert refresh all` then.",
    ] {
        assert_eq!(problems(&mut parser, page).1.len(), 1, "{page}");
    }
    assert_eq!(problems(&mut parser, "```sh\nquorate node status | grep x\n```").1.len(), 0);
}

/// An operator copies these blocks during an incident. Whatever only a rehearsal needs belongs in a
/// `practice:` comment; see `docs/runbooks/practice.sh`.
#[test]
fn runbook_blocks_have_no_rehearsal_code() {
    let runbooks = repository().join("docs/runbooks");
    for (path, page) in pages().iter().filter(|(path, _)| path.starts_with(&runbooks)) {
        let blocks = page.split("```").filter_map(|piece| piece.strip_prefix("sh\n"));
        for line in blocks.flat_map(str::lines) {
            let marks = ["||", "$?", "$(", ";", "sleep ", "--yes", "practice"];
            assert!(!marks.iter().any(|mark| line.contains(mark)), "{}: {line}", path.display());
        }
    }
}

/// The core's README is compiled and run as a doctest.
#[test]
fn the_readme_shows_the_whole_program_of_the_core() {
    let program = |page: &str| {
        let text = fs::read_to_string(repository().join(page)).expect("a page");
        let mut blocks = text.split("```");
        blocks.find(|block| block.starts_with("rust\n")).expect("a program").to_owned()
    };
    assert_eq!(program("README.md"), program("mpc-core/README.md"));
}
