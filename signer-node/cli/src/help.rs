//! Fits the help to a terminal. Help that goes to a file or a pipe is never wrapped.
//!
//! clap wraps descriptions. It leaves usage lines too wide, and would break an example so that it
//! cannot be pasted into a shell.

use std::{io, os::fd::AsFd};

use clap::{Command, error::ErrorKind};

/// The `term_width` that turns clap's wrapping off.
pub const NO_WRAPPING: usize = 0;
/// The narrowest layout. Below it, clap would wrap some examples again.
const MIN_WIDTH: usize = 60;
const USAGE_HEADING: &str = "Usage: ";
const USAGE_INDENT: usize = USAGE_HEADING.len() + 4;
const EXAMPLE_INDENT: usize = 4;
const SHELL_CONTINUATION: &str = " \\";
/// The longest flag and value that stay on one line.
const MAX_OPTION_WIDTH: usize = MIN_WIDTH - EXAMPLE_INDENT - SHELL_CONTINUATION.len();

/// Returns the width for help on this stream, if it is a terminal of known width.
pub fn terminal_width(stream: impl AsFd) -> Option<usize> {
    let columns = usize::from(rustix::termios::tcgetwinsize(stream).ok()?.ws_col);
    (columns > 0).then(|| columns.max(MIN_WIDTH))
}

/// Renders this process's help again for its terminal, from the tree that `fitted` builds for a
/// width. Any other error is returned unchanged, so only a request for help pays for the layout.
pub fn for_terminal(error: clap::Error, fitted: impl FnOnce(usize) -> Command) -> clap::Error {
    let width = match error.kind() {
        ErrorKind::DisplayHelp => terminal_width(io::stdout()),
        ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => terminal_width(io::stderr()),
        _ => None,
    };
    width.and_then(|width| fitted(width).try_get_matches().err()).unwrap_or(error)
}

/// Fits the help of a program and of all its subcommands to `width` columns.
#[must_use]
pub fn fit(program: Command, width: usize) -> Command {
    let mut program = program.term_width(width);
    // A subcommand's usage names its parents only in a built tree.
    program.build();
    fit_usage_and_examples(program, width)
}

fn fit_usage_and_examples(mut command: Command, width: usize) -> Command {
    let usage = command.render_usage().to_string();
    let lines = usage.lines().flat_map(|line| wrap(unbreakable_parts(line), width, USAGE_INDENT));
    let wrapped = Vec::from_iter(lines).join("\n");
    if wrapped != usage {
        command = command.override_usage(wrapped.trim_start_matches(USAGE_HEADING).to_owned());
    }

    if let Some(examples) = command.get_after_help().map(ToString::to_string) {
        let lines = examples.lines().map(|line| wrap_example(line, width));
        command = command.after_help(Vec::from_iter(lines).join("\n"));
    }
    command.mut_subcommands(|subcommand| fit_usage_and_examples(subcommand, width))
}

/// Wraps an example with the shell's line continuation. A line without indentation is prose, which
/// clap wraps.
fn wrap_example(line: &str, width: usize) -> String {
    if !line.starts_with(' ') || line.chars().count() <= width {
        return line.to_owned();
    }
    let width = width.saturating_sub(SHELL_CONTINUATION.len());
    wrap(unbreakable_parts(line), width, EXAMPLE_INDENT).join(&format!("{SHELL_CONTINUATION}\n"))
}

/// Splits a command line after spaces and `|`, but not inside double quotes or between a flag and
/// a value that fits beside it.
fn unbreakable_parts(line: &str) -> Vec<String> {
    let mut parts: Vec<String> = Vec::new();
    let mut is_quoted = false;
    let mut follows_flag = false;

    for word in line.split_inclusive([' ', '|']) {
        let is_flag = word.trim_start_matches('<').starts_with('-');
        let is_value = follows_flag && !is_flag;
        let max_flag_width = MAX_OPTION_WIDTH.saturating_sub(word.len());
        match parts.last_mut() {
            Some(part) if is_quoted || (is_value && part.len() <= max_flag_width) => {
                part.push_str(word);
            }
            _ => parts.push(word.to_owned()),
        }
        is_quoted ^= word.matches('"').count() == 1;
        follows_flag = is_flag;
    }
    parts
}

/// Fills lines of `width` columns with parts that include their trailing space, and indents every
/// line but the first. A part is never split.
pub fn wrap(
    parts: impl IntoIterator<Item = impl AsRef<str>>,
    width: usize,
    indent: usize,
) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();

    for part in parts {
        let part = part.as_ref();
        let columns = line.chars().chain(part.trim_end().chars()).count();
        if columns > width && !line.trim().is_empty() {
            lines.push(line.trim_end().to_owned());
            line = " ".repeat(indent);
        }
        line.push_str(part);
    }

    lines.push(line);
    lines
}
