//! Help topics, manual pages and shell completion.

pub(crate) mod manual;

use std::{io, sync::LazyLock};

use clap::Command;
use quorate_node_cli::help::terminal_width;
use serde_json::json;

use crate::{
    args::{HelpArgs, command, tree::fitted_command},
    fail::{Exit, Fail},
    output::Reply,
};

/// The help topics that are not subcommands.
const TOPICS: [(&str, &str); 2] = [
    ("exit-codes", include_str!("../../help/exit-codes.md")),
    ("json", include_str!("../../help/json.md")),
];

/// `quorate help`.
pub(crate) fn run(args: &HelpArgs) -> Result<Reply, Fail> {
    let topic = args.topic.join(" ");
    if let Some((_, text)) = TOPICS.into_iter().find(|(name, _)| *name == topic) {
        return Ok(Reply::new(text, json!({"topic": topic, "text": text})));
    }

    let text = render(command(), &args.topic)?;
    let json = json!({"topic": topic, "text": text});
    let human = match terminal_width(io::stdout()) {
        Some(width) => render(fitted_command(width), &args.topic)?,
        None => text,
    };
    Ok(Reply::new(human, json))
}

/// Renders the help of the subcommand that `words` name.
fn render(mut command: Command, words: &[String]) -> Result<String, Fail> {
    command.build();
    let mut found = &mut command;
    for word in words {
        found = found.find_subcommand_mut(word).ok_or_else(|| {
            let topic = words.join(" ");
            Fail::new(Exit::Usage, format_args!("unknown subcommand or topic `{topic}`"))
                .hint("`quorate help` lists the subcommands; the topics are exit-codes and json")
        })?;
    }
    Ok(found.render_long_help().to_string())
}

fn has_hidden(command: &Command) -> bool {
    command.get_subcommands().any(|below| below.is_hide_set() || has_hidden(below))
}

/// Copies a tree without its hidden subcommands, which a completion script would offer.
fn without_hidden(command: &'static Command) -> Command {
    if !has_hidden(command) {
        return command.clone();
    }
    let shown = command.get_subcommands().filter(|below| !below.is_hide_set());
    Command::new(command.get_name())
        .about(command.get_about().cloned().unwrap_or_default())
        .version(command.get_version())
        .disable_help_subcommand(command.is_disable_help_subcommand_set())
        .args(command.get_arguments())
        .subcommands(shown.map(without_hidden))
}

/// `quorate setup completion`.
pub(crate) fn completion(shell: clap_complete::Shell) -> Reply {
    // clap takes only static names.
    static TREE: LazyLock<Command> = LazyLock::new(command);
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut without_hidden(&TREE), "quorate", &mut script);
    let script = String::from_utf8_lossy(&script).into_owned();
    let json = json!({"shell": shell.to_string(), "script": script});
    Reply::new(script, json)
}
