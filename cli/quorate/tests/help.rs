//! Every subcommand has a description, examples and documented arguments, which fit a terminal.
#![cfg(test)]

use clap::error::ErrorKind;
use cli::args::{command, fitted_command};
use quorate_node_cli::help::fit;
use quorate_testkit::help::in_terminal;

const QUORATE: &str = env!("CARGO_BIN_EXE_quorate");

fn shown(command: &clap::Command) -> impl Iterator<Item = &clap::Command> {
    command.get_subcommands().filter(|sub| !sub.is_hide_set())
}

fn walk(command: &clap::Command, path: &str, seen: &mut Vec<String>) {
    for sub in shown(command) {
        let path = format!("{path} {}", sub.get_name());
        let after = sub.get_after_help().map(ToString::to_string).unwrap_or_default();
        assert!(after.contains("Examples:"), "`{path}` shows no example");
        let named = path.trim_start();
        assert!(
            after.contains(named) || after.contains("ssh-keygen"),
            "an example of `{named}` runs `{named}`: {after}"
        );
        assert!(sub.get_about().is_some(), "`{path}` has no description");
        for argument in sub.get_arguments() {
            assert!(
                argument.get_help().is_some(),
                "`{path}`: argument {} has no help",
                argument.get_id()
            );
        }
        seen.push(named.to_owned());
        walk(sub, &path, seen);
    }
}

#[test]
fn every_subcommand_has_an_example_and_every_argument_has_help() {
    let command = command();
    let mut seen = Vec::new();
    walk(&command, "quorate", &mut seen);
    assert!(seen.len() > 25, "the whole tree was walked: {seen:?}");
}

/// Returns the help that the program prints into a pipe.
fn printed_help(words: &[&str]) -> String {
    let mut quorate = std::process::Command::new(QUORATE);
    let output = quorate.args(words).arg("--help").output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).expect("text")
}

#[test]
fn the_help_says_what_quorate_does_and_lists_everyday_subcommands_first() {
    let help = printed_help(&[]);
    let opening = "Threshold-signing (MPC) custody for Bitcoin, Ethereum, Solana and Tron";
    assert_eq!(help.lines().next(), Some(opening));

    let headings = ["Start:", "Wallet backends:", "Approvers:", "Auditors:", "Operators:"];
    let found: Vec<&str> = help.lines().filter(|line| headings.contains(line)).collect();
    assert_eq!(found, headings, "{help}");
}

#[test]
fn the_help_of_every_group_lists_each_shown_subcommand_once() {
    let mut root = command();
    root.build();
    for group in shown(&root).chain([&root]) {
        let help = group.clone().render_help().to_string();
        for subcommand in group.get_subcommands() {
            let entry = format!("  {} ", subcommand.get_name());
            let count = help.lines().filter(|line| line.starts_with(&entry)).count();
            assert_eq!(count, usize::from(!subcommand.is_hide_set()), "{entry}:\n{help}");
        }
    }
}

#[test]
fn a_long_group_has_headings() {
    let help = printed_help(&["node"]);
    assert!(help.starts_with("Run and administer signer nodes\n"), "{help}");
    assert!(help.contains("\nOn the node's host:\n  run "), "{help}");
    assert!(help.contains("\nGlobal options:\n") && help.contains("  --cluster "), "{help}");
}

#[test]
fn node_init_is_not_listed_and_keeps_its_help() {
    assert!(!printed_help(&["node"]).contains("\n  init "));
    assert!(printed_help(&["node", "init"]).contains("\nExamples:\n"));
}

#[test]
fn a_name_of_an_earlier_release_is_a_usage_error() {
    for (line, kind) in [
        ("quorate order list", ErrorKind::InvalidSubcommand),
        ("quorate blocklist list", ErrorKind::InvalidSubcommand),
        ("quorate relayer watch --config watcher.toml", ErrorKind::InvalidSubcommand),
        ("quorate freeze --key alice.key", ErrorKind::UnknownArgument),
    ] {
        let error = command().try_get_matches_from(line.split(' ')).expect_err(line);
        assert_eq!(error.kind(), kind, "{line}");
    }
}

#[test]
fn global_options_have_their_own_section() {
    for line in
        ["quorate key refresh -h", "quorate wallet limit set -h", "quorate proposal sign -h"]
    {
        let help = command().try_get_matches_from(line.split(' ')).expect_err("help").to_string();
        let (own, global) = help.split_once("\nGlobal options:\n").expect(line);
        for flag in ["--json", "--quiet", "--cluster", "--as", "--trust", "--profile"] {
            let entry = format!("  {flag} ");
            assert!(global.contains(&entry) && !own.contains(&entry), "{flag}:\n{help}");
        }
        assert!(own.contains("  --yes "), "{help}");
    }
}

#[test]
fn completion_offers_only_the_shown_subcommands() {
    let mut quorate = std::process::Command::new(QUORATE);
    let output = quorate.args(["setup", "completion", "bash"]).output().expect("it runs");
    let script = String::from_utf8_lossy(&output.stdout);
    assert!(script.contains("wallet,limit)") && script.contains("quorate,watcher)"));
    assert!(script.contains("node,enroll)") && !script.contains("node,init)"));
}

#[test]
fn the_tree_is_consistent() {
    command().debug_assert();
}

#[test]
fn every_example_parses() {
    let mut examples = Vec::new();
    fn collect(command: &clap::Command, to: &mut Vec<String>) {
        let after = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        to.extend(
            after.lines().map(str::trim).filter(|l| l.starts_with("quorate ")).map(str::to_owned),
        );
        command.get_subcommands().for_each(|sub| collect(sub, to));
    }
    collect(&command(), &mut examples);
    assert!(examples.len() > 30, "examples were found: {}", examples.len());
    let mut parser = command();
    for example in examples {
        let example = example.replace("--policy 9c41…", &format!("--policy {:064}", 0));
        // Every second piece is inside double quotes, and is one word.
        let pieces = example.split(['>', '|']).next().unwrap_or_default().split('"').enumerate();
        let words = pieces.flat_map(|(index, piece)| match index % 2 {
            0 => piece.split_whitespace().collect(),
            _ => vec![piece],
        });
        if let Err(error) = parser.try_get_matches_from_mut(words) {
            panic!("`{example}`: {error}");
        }
    }
}

/// Calls `visit` with every flag of every subcommand, and the subcommand's full name.
fn each_flag(command: &clap::Command, path: &str, visit: &mut impl FnMut(&str, &clap::Arg, &str)) {
    for flag in command.get_arguments() {
        if let Some(long) = flag.get_long() {
            visit(path, flag, long);
        }
    }
    for sub in command.get_subcommands() {
        each_flag(sub, format!("{path} {}", sub.get_name()).trim_start(), visit);
    }
}

/// Names that no flag may have, because other subcommands have another name for the same thing.
const SYNONYMS: [&str; 8] =
    ["account", "approval", "guardian", "key", "lines", "max-requests", "passphrase", "to"];

#[test]
fn a_flag_has_the_same_name_in_every_subcommand() {
    each_flag(&command(), "", &mut |path, flag, long| {
        let value = flag.get_value_names().and_then(<[_]>::first).map_or("", |name| name.as_str());
        // These names have a meaning of their own: a threshold key, and a destination or last day.
        let has_own_meaning =
            matches!((long, value), ("key", "KEY" | "NAME") | ("to", "ADDRESS" | "DIR" | "DATE"));
        assert!(!SYNONYMS.contains(&long) || has_own_meaning, "`{path}` has the synonym --{long}");
    });
}

#[test]
fn the_summary_lines_use_the_terms_of_custody() {
    let help = command().render_help().to_string();
    for term in ["allow-list", "block list", "spending limit", "approver", "payment", "quorum"] {
        assert!(help.contains(term), "{term} is missing:\n{help}");
    }
}

#[test]
fn the_help_fits_a_terminal() {
    for arguments in
        ["", "-h", "help", "node", "wallet", "backup recover --help", "help wallet add"]
    {
        in_terminal(QUORATE, arguments, 80);
    }
    assert!(in_terminal(QUORATE, "--help", 60).contains("\n  status "));
}

#[test]
fn the_help_is_not_wrapped_in_a_pipe() {
    let mut quorate = std::process::Command::new(QUORATE);
    quorate.args(["wallet", "add", "--help"]).env("COLUMNS", "40");
    let help = String::from_utf8(quorate.output().expect("it runs").stdout).expect("text");

    let root = command();
    let add = root.find_subcommand("wallet").and_then(|wallet| wallet.find_subcommand("add"));
    let examples = add.and_then(clap::Command::get_after_help).expect("examples");
    assert!(help.contains(&examples.to_string()), "{help}");
}

fn assert_subcommands_fit(original: &clap::Command, fitted: &mut clap::Command, width: usize) {
    for original in original.get_subcommands() {
        let fitted = fitted.find_subcommand_mut(original.get_name()).expect("the subcommand");
        let help = format!("{}{}", fitted.render_help(), fitted.render_long_help());
        // A single word, such as a fingerprint, cannot be wrapped.
        for line in help.lines().filter(|line| line.trim().contains(' ')) {
            assert!(line.chars().count() <= width, "wider than {width} columns: {line}");
        }
        // Inside quotes, the indentation of the next line would become part of the value.
        for line in help.lines().filter(|line| line.ends_with('\\')) {
            assert_eq!(line.matches('"').count() % 2, 0, "{line}");
        }

        let joined = help.replace("\\\n    ", "");
        let examples = original.get_after_help().map(ToString::to_string).unwrap_or_default();
        for example in examples.lines().filter(|line| line.starts_with(' ')) {
            assert!(joined.lines().any(|line| line == example), "{example}:\n{help}");
        }
        assert_subcommands_fit(original, fitted, width);
    }
}

#[test]
fn the_help_of_every_subcommand_fits_and_its_examples_can_be_pasted() {
    let quorate = command();
    let node = quorate_node_cli::args::command();
    for width in [60, 80] {
        assert_subcommands_fit(&quorate, &mut fitted_command(width), width);
        assert_subcommands_fit(&node, &mut fit(node.clone(), width), width);
    }
}
