//! `quorate-node` and `quorate` accept the same arguments for the subcommands that they share.

use clap::Command;
use quorate_node_cli::args::command;
use quorate_testkit::help::in_terminal;

use crate::support::QUORATE_NODE;

/// The name, help, value name and constraints of every argument.
fn arguments(command: &Command) -> Vec<String> {
    command.get_arguments().map(|arg| format!("{arg:?}")).collect()
}

fn assert_same_arguments(ours: &Command, theirs: &Command) {
    assert_eq!(arguments(ours), arguments(theirs), "{}", ours.get_name());
    for below in ours.get_subcommands() {
        assert_same_arguments(
            below,
            theirs.find_subcommand(below.get_name()).expect("the subcommand"),
        );
    }
}

#[test]
fn every_subcommand_has_the_arguments_of_its_counterpart_in_quorate() {
    let quorate = cli::args::command();
    let node = quorate.find_subcommand("node").expect("quorate node");
    for ours in command().get_subcommands() {
        let name = ours.get_name();
        let theirs = node.find_subcommand(name).or_else(|| quorate.find_subcommand(name));
        assert_same_arguments(ours, theirs.expect("a counterpart"));
    }
}

#[test]
fn every_subcommand_has_examples_that_parse() {
    fn check(subcommand: &Command) {
        let help = subcommand.get_after_help().expect("examples").to_string();
        let examples = help.lines().filter_map(|line| line.strip_prefix("  "));
        for example in examples.map(|line| line.trim_start_matches("sudo ")) {
            assert!(example.starts_with("quorate-node "), "{example}");
            let whole = example.replace("9c41…", &"0".repeat(64));
            command().try_get_matches_from(whole.split(' ')).expect(example);
        }
        subcommand.get_subcommands().for_each(check);
    }
    command().debug_assert();
    check(&command());
}

#[test]
fn the_help_fits_a_terminal() {
    for arguments in ["", "--help", "backup create --help", "help backup restore"] {
        in_terminal(QUORATE_NODE, arguments, 80);
    }
}
