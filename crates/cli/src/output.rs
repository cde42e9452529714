//! Terminal output: one reply on standard output; progress, notes and errors on standard error.

use std::{
    io::{self, IsTerminal},
    path::Path,
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};
use quorate_node_cli::{Outcome, output as shared};
use serde_json::Value;

use crate::fail::{Exit, Fail};

/// The result of a successful subcommand, as text and as JSON.
#[derive(Debug)]
pub struct Reply {
    shared: shared::Reply,
}

impl Reply {
    /// Creates a reply with exit code 0.
    pub fn new(human: impl Into<String>, json: Value) -> Self {
        Self { shared: shared::Reply::new(human, json) }
    }

    /// Appends a line to the text.
    #[must_use]
    pub fn line(self, text: &str) -> Self {
        Self { shared: self.shared.line(text) }
    }

    /// Adds a field to the JSON object.
    pub(crate) fn field(self, name: &str, value: Value) -> Self {
        Self { shared: self.shared.field(name, value) }
    }

    /// Returns the JSON object.
    pub(crate) fn into_json(self) -> Value {
        self.shared.into_json()
    }

    /// Sets the exit code.
    #[must_use]
    pub fn exit(self, exit: Exit) -> Self {
        Self { shared: self.shared.exit(exit.shared()) }
    }
}

/// Converts the outcome of a subcommand that `quorate-node` shares to this crate's public types.
pub(crate) fn from_shared(outcome: Outcome) -> Result<Reply, Fail> {
    outcome.map(|shared| Reply { shared }).map_err(Fail::from_shared)
}

/// The inverse of [`from_shared`].
pub(crate) fn into_shared(outcome: Result<Reply, Fail>) -> Outcome {
    outcome.map(|reply| reply.shared).map_err(Fail::into_shared)
}

/// The output settings: `--json` and `--quiet`.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    shared: shared::Output,
}

impl Output {
    /// Creates the settings.
    #[must_use]
    pub const fn new(json: bool, quiet: bool) -> Self {
        Self { shared: shared::Output::new(json, quiet) }
    }

    pub(crate) const fn shared(self) -> shared::Output {
        self.shared
    }

    /// Returns whether the output is JSON.
    #[must_use]
    pub const fn is_json(self) -> bool {
        self.shared.is_json()
    }

    /// Prints the outcome of a subcommand and returns its exit code.
    ///
    /// A closed output stream is not an error: the work is done either way.
    #[must_use]
    pub fn finish(self, end: Result<Reply, Fail>) -> u8 {
        self.shared.finish(into_shared(end))
    }

    /// Prints a line of the reply before the subcommand ends. Prints nothing with `--json`.
    pub fn say(self, text: &str) {
        self.shared.say(text);
    }

    /// Prints a note on standard error, unless `--quiet` is set.
    pub fn note(self, text: &str) {
        self.shared.note(text);
    }

    /// Prints a line on standard error even with `--quiet`, such as text that the user is about to
    /// sign.
    pub fn must_see(self, text: &str) {
        self.shared.must_see(text);
    }

    /// Prints text that the user is about to sign. Lines are numbered so that two people can
    /// compare them by phone. Long lines are wrapped here and marked, so that a continuation cannot
    /// pass for a new line.
    pub fn must_read(self, lines: &[String]) {
        self.shared.must_read(lines);
    }

    /// Shows a spinner on standard error, if that is a terminal and `--quiet` is not set.
    #[must_use]
    pub fn spinner(self, text: &str) -> Progress {
        if self.shared.is_quiet() || !io::stderr().is_terminal() {
            return Progress(None);
        }
        let bar = ProgressBar::new_spinner();
        bar.set_message(text.to_owned());
        bar.enable_steady_tick(Duration::from_millis(100));
        Progress(Some(bar))
    }

    /// Shows a progress bar of `length` steps, under the same conditions as [`Self::spinner`].
    #[must_use]
    pub fn bar(self, length: u64, text: &str) -> Progress {
        if self.shared.is_quiet() || !io::stderr().is_terminal() {
            return Progress(None);
        }
        let bar = ProgressBar::new(length);
        if let Ok(style) = ProgressStyle::with_template("{msg} {wide_bar} {pos}/{len} {per_sec}") {
            bar.set_style(style);
        }
        bar.set_message(text.to_owned());
        Progress(Some(bar))
    }
}

/// A progress indicator that is cleared when dropped.
#[derive(Debug)]
pub struct Progress(Option<ProgressBar>);

impl Progress {
    /// Sets the message.
    pub fn message(&self, text: &str) {
        if let Some(bar) = &self.0 {
            bar.set_message(text.to_owned());
        }
    }

    /// Advances by one step.
    pub fn step(&self) {
        if let Some(bar) = &self.0 {
            bar.inc(1);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(bar) = &self.0 {
            bar.finish_and_clear();
        }
    }
}

/// Quotes a path for a shell command.
pub(crate) fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "_-./:@+".contains(c);
    if text.chars().all(is_safe) {
        text.into_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// Sanitises untrusted text for a terminal: removes control characters and keeps at most 200
/// characters.
#[must_use]
pub fn printable(text: &str) -> String {
    shared::printable(text)
}

/// Aligns a table. The columns in `numbers` are aligned to the right.
pub(crate) fn aligned(table: &[Vec<String>], numbers: std::ops::Range<usize>) -> String {
    let mut widths = vec![0; table.iter().map(Vec::len).max().unwrap_or(0)];
    for row in table {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.chars().count().max(*width);
        }
    }
    let lines = table.iter().map(|row| {
        let cells = row.iter().zip(&widths).enumerate().map(|(column, (cell, &width))| {
            if numbers.contains(&column) {
                format!("{cell:>width$}")
            } else {
                format!("{cell:width$}")
            }
        });
        Vec::from_iter(cells).join("  ").trim_end().to_owned()
    });
    Vec::from_iter(lines).join("\n")
}
