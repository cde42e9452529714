//! What reaches the terminal: one reply on standard output, progress, notes and errors on standard error.

use std::{
    io::{self, IsTerminal},
    path::Path,
    time::Duration,
};

use indicatif::{ProgressBar, ProgressStyle};
use quorate_node_cli::{Outcome, output as shared};
use serde_json::Value;

use crate::fail::{Exit, Fail};

/// What a verb has to say when it is done.
#[derive(Debug)]
pub struct Reply {
    shared: shared::Reply,
}

impl Reply {
    /// A reply for both kinds of reader.
    pub fn new(human: impl Into<String>, json: Value) -> Self {
        Self { shared: shared::Reply::new(human, json) }
    }

    /// Says one line more to people.
    #[must_use]
    pub fn line(self, text: &str) -> Self {
        Self { shared: self.shared.line(text) }
    }

    /// Says one thing more to programs.
    pub(crate) fn field(self, name: &str, value: Value) -> Self {
        Self { shared: self.shared.field(name, value) }
    }

    /// What it says to programs.
    pub(crate) fn into_json(self) -> Value {
        self.shared.into_json()
    }

    /// Leaves with another exit code than 0.
    #[must_use]
    pub fn exit(self, exit: Exit) -> Self {
        Self { shared: self.shared.exit(exit.shared()) }
    }
}

/// Converts the outcome of a subcommand that `quorate-node` shares to the released types.
pub(crate) fn from_shared(outcome: Outcome) -> Result<Reply, Fail> {
    outcome.map(|shared| Reply { shared }).map_err(Fail::from_shared)
}

/// The inverse of [`from_shared`].
pub(crate) fn into_shared(outcome: Result<Reply, Fail>) -> Outcome {
    outcome.map(|reply| reply.shared).map_err(Fail::into_shared)
}

/// Where and how to print.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    shared: shared::Output,
}

impl Output {
    /// An output in the asked form.
    #[must_use]
    pub const fn new(json: bool, quiet: bool) -> Self {
        Self { shared: shared::Output::new(json, quiet) }
    }

    pub(crate) const fn shared(self) -> shared::Output {
        self.shared
    }

    /// Whether the reader is a program.
    #[must_use]
    pub const fn is_json(self) -> bool {
        self.shared.is_json()
    }

    /// Prints the end of a verb and says which code to exit with.
    ///
    /// A reader that went away is not an error of the verb: what was done stays done.
    #[must_use]
    pub fn finish(self, end: Result<Reply, Fail>) -> u8 {
        self.shared.finish(into_shared(end))
    }

    /// A line that belongs to the reply and is printed before the verb ends; nothing with `--json`.
    pub fn say(self, text: &str) {
        self.shared.say(text);
    }

    /// A remark for whoever watches.
    pub fn note(self, text: &str) {
        self.shared.note(text);
    }

    /// A line that must be seen whatever was asked for: what somebody is about to sign.
    pub fn must_see(self, text: &str) {
        self.shared.must_see(text);
    }

    /// Prints what somebody is about to sign. Numbered, so that two people who compare what they see over the telephone can name a line;
    /// broken here and marked, so that the rest of a long line never looks like another one.
    pub fn must_read(self, lines: &[String]) {
        self.shared.must_read(lines);
    }

    /// A spinner on standard error, if that is a terminal and somebody may want it.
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

    /// A bar of `length` steps on standard error, under the same conditions.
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

/// Progress that disappears when the work is over.
#[derive(Debug)]
pub struct Progress(Option<ProgressBar>);

impl Progress {
    /// What is going on now.
    pub fn message(&self, text: &str) {
        if let Some(bar) = &self.0 {
            bar.set_message(text.to_owned());
        }
    }

    /// One step further.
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

/// A path as one word of a shell command.
pub(crate) fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "_-./:@+".contains(c);
    if text.chars().all(is_safe) {
        text.into_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

/// The words of a node, as a terminal may show them.
#[must_use]
pub fn printable(text: &str) -> String {
    shared::printable(text)
}
