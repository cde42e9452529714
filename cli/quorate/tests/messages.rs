//! Checks that `quorate` accepts every command that a message in the Rust sources prints. A command
//! on an indented line of its own must be complete; one in a sentence may be partial.
#![cfg(test)]

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap::error::ErrorKind;
use cli::args::command;

const PROGRAM: &str = "quorate ";
/// The folders with the sources of the programs and libraries.
const SOURCES: &[&str] = &[
    "chain-services",
    "cli",
    "clients/rust",
    "coordinator",
    "formats",
    "libraries",
    "monitoring",
    "policy",
    "proto",
    "runtime",
    "signer-node",
];
/// What follows the program's name in texts that are no commands, or are composed elsewhere.
const OTHER_TEXTS: [&str; 5] = ["journal ", "stand-in ", "{cluster} ", "{party} ", "{line}"];
/// Examples for the placeholders that stand for a subcommand, or for more or less than one value.
const EXPANSIONS: [(&str, &str); 10] = [
    ("quorate {} --statement", "quorate approve --statement"),
    ("{subcommand}{id}", "approve {id}"),
    ("{subcommand} --statement", "freeze --statement"),
    ("{subcommand} --config", "relayer run --config"),
    ("{install_command}", "policy activate"),
    ("accept{}{}{}", "accept FILE"),
    ("install{dirs}{backup}", "install DIR"),
    ("upgrade{}", "upgrade"),
    ("--{kind}", "--client"),
    ("{files}", "FILE --statement FILE"),
];
/// The subcommands that open the CA's directory, which is not the working directory in the guides.
const AT_THE_CA: [&str; 6] =
    ["cert crl", "cert revoke", "cert rotate", "cert sign", "cert unpin", "node enroll"];

/// A command in a message.
struct PrintedCommand {
    line: String,
    is_complete: bool,
}

/// Returns the Rust files below a folder, without tests and the help, which `help.rs` checks.
fn source_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).expect("a directory") {
        let path = entry.expect("an entry").path();
        let stem = path.file_stem().unwrap_or_default();
        if ["args", "target", "tests"].iter().any(|skipped| stem == *skipped) {
            continue;
        }

        if path.is_dir() {
            files.extend(source_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files
}

/// Returns a file's code without comments and tests, and with its strings as they are printed.
/// Quotation marks in a string become apostrophes.
fn as_printed(source: &str) -> String {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let mut text = String::new();
    for line in code.lines().map(str::trim_start).filter(|line| !line.starts_with("//")) {
        match line.strip_suffix('\\') {
            Some(continued) => text.push_str(continued),
            None => text.extend([line, "\n"]),
        }
    }
    text.replace("\\n", "\n").replace("\\\"", "'")
}

fn printed_commands(source: &str) -> Vec<PrintedCommand> {
    let text = as_printed(source);
    let mut commands = Vec::new();
    for (start, _) in text.match_indices(PROGRAM) {
        let (before, rest) = text.split_at(start);
        let mut line = rest.split(['`', '"', '\n', ')', ';']).next().unwrap_or_default().to_owned();
        let arguments = line.strip_prefix(PROGRAM).unwrap_or_default();
        if !before.ends_with([' ', '`', '"', '('])
            || !arguments.starts_with(|first: char| first.is_ascii_lowercase() || first == '{')
            || OTHER_TEXTS.iter().any(|other| arguments.starts_with(other))
        {
            continue;
        }

        for (placeholder, example) in EXPANSIONS {
            line = line.replace(placeholder, example);
        }
        let is_indented = before.ends_with("\n  ") || before.ends_with("\n  sudo ");
        let is_complete = is_indented && !line.contains('…');
        let line = line.split('…').next().unwrap_or_default().replace(" {flags}", "");
        commands.push(PrintedCommand { line, is_complete });
    }
    commands
}

/// Makes every argument accept any value, because messages have placeholders for them.
fn with_any_values(parser: clap::Command) -> clap::Command {
    let parser = parser.mut_args(|argument| {
        if argument.get_action().takes_values() {
            argument.value_parser(clap::value_parser!(String))
        } else {
            argument
        }
    });
    parser.mut_subcommands(with_any_values)
}

fn problem(parser: &mut clap::Command, printed: &PrintedCommand) -> Option<String> {
    let line = &printed.line;
    let is_at_the_ca = AT_THE_CA.iter().any(|subcommand| line.contains(subcommand));
    if printed.is_complete && is_at_the_ca && !line.contains(" --dir ") {
        return Some(format!("`{line}` lacks --dir"));
    }

    // Every second piece is inside quotes, and is one word.
    let words = line.split('\'').enumerate().flat_map(|(index, piece)| match index % 2 {
        0 => piece.split_whitespace().collect(),
        _ => vec![piece],
    });
    let error = parser.try_get_matches_from_mut(words).err()?;
    let is_wrong = match error.kind() {
        ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument => true,
        ErrorKind::DisplayHelp => false,
        _ => printed.is_complete,
    };
    is_wrong.then(|| format!("`{line}`: {error}"))
}

#[test]
fn every_printed_command_parses() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut parser = with_any_values(command());
    let mut commands = Vec::new();
    let mut problems = Vec::new();
    for path in SOURCES.iter().flat_map(|folder| source_files(&repository.join(folder))) {
        for printed in printed_commands(&fs::read_to_string(&path).expect("a source file")) {
            if let Some(found) = problem(&mut parser, &printed) {
                problems.push(format!("{}: {found}", path.display()));
            }
            commands.push(printed);
        }
    }

    assert!(problems.is_empty(), "{problems:#?}");
    let complete = commands.iter().filter(|printed| printed.is_complete).count();
    assert!(commands.len() > 250 && complete > 30, "{complete} of {} are complete", commands.len());
}

#[test]
fn a_wrong_printed_command_is_found() {
    let mut parser = with_any_values(command());
    for (source, is_wrong) in [
        (r#""see `quorate cert refresh`""#, true),
        (r#""run `quorate key show {name} --all`""#, true),
        (r#""run\n  quorate backup create --out {dir}""#, true),
        (r#""run\n  quorate cert sign {file}""#, true),
        (r#""run\n  quorate cert sign {file} --dir CA_DIR""#, false),
        (r#""see `quorate backup create`""#, false),
    ] {
        let printed = printed_commands(source).pop().expect(source);
        assert_eq!(problem(&mut parser, &printed).is_some(), is_wrong, "{source}");
    }
}
