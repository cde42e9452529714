//! Terminal output: one reply on standard output; progress, notes and errors on standard error.

use std::{
    io::{self, Write},
    path::Path,
};

use quorate_audit::export;
use serde_json::{Value, json};

use crate::fail::{Exit, Fail};

/// The result of a successful subcommand, as text and as JSON.
#[derive(Debug)]
pub struct Reply {
    human: String,
    json: Value,
    exit: Exit,
}

impl Reply {
    /// Creates a reply with exit code 0.
    pub fn new(human: impl Into<String>, json: Value) -> Self {
        Self { human: human.into(), json, exit: Exit::Done }
    }

    /// Appends a line to the text.
    #[must_use]
    pub fn line(mut self, text: &str) -> Self {
        self.human.truncate(self.human.trim_end().len());
        self.human.push('\n');
        self.human.push_str(text);
        self
    }

    /// Adds a field to the JSON object.
    #[must_use]
    pub fn field(mut self, name: &str, value: Value) -> Self {
        if let Some(object) = self.json.as_object_mut() {
            object.insert(name.to_owned(), value);
        }
        self
    }

    /// Returns the JSON object.
    #[must_use]
    pub fn into_json(self) -> Value {
        self.json
    }

    /// Sets the exit code.
    #[must_use]
    pub fn exit(mut self, exit: Exit) -> Self {
        self.exit = exit;
        self
    }
}

/// The output settings: `--json` and `--quiet`.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    json: bool,
    quiet: bool,
}

impl Output {
    /// Creates the settings.
    #[must_use]
    pub const fn new(json: bool, quiet: bool) -> Self {
        Self { json, quiet }
    }

    /// Returns whether the output is JSON.
    #[must_use]
    pub const fn is_json(self) -> bool {
        self.json
    }

    /// Returns whether notes and progress are suppressed.
    #[must_use]
    pub const fn is_quiet(self) -> bool {
        self.quiet
    }

    /// Prints the outcome of a subcommand and returns its exit code.
    ///
    /// A closed output stream is not an error: the work is done either way.
    #[must_use]
    pub fn finish(self, end: Result<Reply, Fail>) -> u8 {
        match end {
            Ok(reply) => {
                if self.json {
                    line(&mut io::stdout().lock(), &export::printable(&reply.json));
                } else if !reply.human.is_empty() {
                    line(&mut io::stdout().lock(), reply.human.trim_end());
                }
                reply.exit.code()
            }
            Err(fail) => {
                if self.json {
                    let error = json!({"error": {
                        "code": fail.exit.word(), "message": fail.message, "hint": fail.hint,
                    }});
                    line(&mut io::stdout().lock(), &export::printable(&error));
                }

                let mut stderr = io::stderr().lock();
                line(&mut stderr, &format!("quorate: error: {}", fail.message));
                if let Some(hint) = &fail.hint {
                    line(&mut stderr, &format!("hint: {hint}"));
                }
                fail.exit.code()
            }
        }
    }

    /// Prints a line of the reply before the subcommand ends. Prints nothing with `--json`.
    pub fn say(self, text: &str) {
        if !self.json {
            line(&mut io::stdout().lock(), text);
        }
    }

    /// Prints a note on standard error, unless `--quiet` is set.
    pub fn note(self, text: &str) {
        if !self.quiet {
            line(&mut io::stderr().lock(), text);
        }
    }

    /// Prints a line on standard error even with `--quiet`, such as text that the user is about to
    /// sign.
    pub fn must_see(self, text: &str) {
        line(&mut io::stderr().lock(), text);
        crate::terminal::keep_for_prompt(&escape_controls(text));
    }

    /// Prints text that the user is about to sign. Lines are numbered so that two people can
    /// compare them by phone. Long lines are wrapped here and marked, so that a continuation cannot
    /// pass for a new line.
    pub fn must_read(self, lines: &[String]) {
        for (number, text) in (1_u32..).zip(lines) {
            let mut rows = rows(text).into_iter();
            let first = rows.next().unwrap_or_default();
            self.must_see(&format!("{number:>4}  {first}"));
            for row in rows {
                self.must_see(&format!("    | {row}"));
            }
        }
    }
}

/// Quotes a path for a shell command.
#[must_use]
pub fn shell_word(path: &Path) -> String {
    let text = path.to_string_lossy();
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "_-./:@+".contains(c);
    if text.chars().all(is_safe) {
        text.into_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

fn line(to: &mut impl Write, text: &str) {
    // There is nowhere to report a closed pipe.
    let _closed = writeln!(to, "{}", escape_controls(text));
}

/// Escapes control characters, because much of the text comes from untrusted services.
fn escape_controls(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() && c != '\n' && c != '\t' {
            escaped.extend(c.escape_unicode());
        } else {
            escaped.push(c);
        }
    }
    escaped
}

/// The maximum row length in bytes. No character is wider than its byte length, so a row fits 80
/// columns.
const ROW: usize = 74;

/// Wraps a line into rows, at spaces where possible.
fn rows(text: &str) -> Vec<&str> {
    let mut rows = Vec::new();
    let mut rest = text;
    while rest.len() > ROW {
        let end = rest.floor_char_boundary(ROW);
        let (row, _) = rest.split_at(end);
        let blank = row.rfind(' ').filter(|at| *at > 0);
        let (row, left) = rest.split_at(blank.map_or(end, |at| at.saturating_add(1)));
        rows.push(row);
        rest = left;
    }
    rows.push(rest);
    rows
}

/// Sanitises untrusted text for a terminal: removes control characters and keeps at most 200
/// characters.
#[must_use]
pub fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(200).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(escape_controls("a\u{1b}[2Kb\r\u{9b}c\n\td"), "a\\u{1b}[2Kb\\u{d}\\u{9b}c\n\td");
    }

    #[test]
    fn long_lines_are_wrapped_without_loss() {
        let padded = format!("note by the initiator: rent{}   9  transfer", " ".repeat(60));
        let parts = rows(&padded);
        assert!(parts.len() > 1 && parts.iter().all(|row| row.len() <= ROW));
        assert_eq!(parts.concat(), padded, "nothing is lost");
        let wide = "\u{6587}".repeat(100);
        assert_eq!(rows(&wide).concat(), wide);
        assert_eq!(rows("short"), ["short"]);
    }
}
