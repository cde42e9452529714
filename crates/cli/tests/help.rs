//! Every subcommand has a description, examples and documented arguments.

use cli::args::command;

fn walk(command: &clap::Command, path: &str, seen: &mut Vec<String>) {
    for sub in command.get_subcommands() {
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

#[test]
fn the_tree_has_every_released_subcommand_and_argument() {
    fn same(public: &clap::Command, whole: &clap::Command) {
        assert_eq!(public.get_about(), whole.get_about());
        assert_eq!(public.get_long_about(), whole.get_long_about());
        for argument in public.get_arguments() {
            let id = argument.get_id();
            let ours =
                whole.get_arguments().find(|ours| ours.get_id() == id).expect("the argument");
            assert_eq!(ours.get_long(), argument.get_long(), "{id}");
            assert_eq!(ours.get_help(), argument.get_help(), "{id}");
        }
        for subcommand in public.get_subcommands() {
            same(subcommand, whole.find_subcommand(subcommand.get_name()).expect("the subcommand"));
        }
    }
    same(&<cli::args::Cli as clap::CommandFactory>::command(), &command());
}

#[test]
fn the_help_lists_every_subcommand_under_exactly_one_role() {
    let help = command().render_help().to_string();
    for role in ["Operators:", "Approvers:", "Wallet backends:", "Auditors:"] {
        assert!(help.lines().any(|line| line == role), "{role} is missing:\n{help}");
    }
    for subcommand in command().get_subcommands() {
        let entry = format!("  {} ", subcommand.get_name());
        assert_eq!(help.lines().filter(|line| line.starts_with(&entry)).count(), 1, "{entry}");
    }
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
    for example in examples {
        let words = example.split(['>', '|']).next().unwrap_or_default().split_whitespace();
        if let Err(error) = command().try_get_matches_from(words) {
            panic!("`{example}`: {error}");
        }
    }
}
