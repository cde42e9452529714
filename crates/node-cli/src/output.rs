//! What reaches the terminal: one reply on standard output, progress, notes and errors on standard error.

use std::io::{self, Write};

use quorate_audit::export;
use serde_json::{Value, json};

use crate::fail::{Exit, Fail};

/// What a verb has to say when it is done.
#[derive(Debug)]
pub struct Reply {
    human: String,
    json: Value,
    exit: Exit,
}

impl Reply {
    /// A reply for both kinds of reader.
    pub fn new(human: impl Into<String>, json: Value) -> Self {
        Self { human: human.into(), json, exit: Exit::Done }
    }

    /// Says one line more to people.
    #[must_use]
    pub fn line(mut self, text: &str) -> Self {
        self.human.truncate(self.human.trim_end().len());
        self.human.push('\n');
        self.human.push_str(text);
        self
    }

    /// Says one thing more to programs.
    #[must_use]
    pub fn field(mut self, name: &str, value: Value) -> Self {
        if let Some(object) = self.json.as_object_mut() {
            object.insert(name.to_owned(), value);
        }
        self
    }

    /// What it says to programs.
    #[must_use]
    pub fn into_json(self) -> Value {
        self.json
    }

    /// Leaves with another exit code than 0.
    #[must_use]
    pub fn exit(mut self, exit: Exit) -> Self {
        self.exit = exit;
        self
    }
}

/// Where and how to print.
#[derive(Clone, Copy, Debug)]
pub struct Output {
    json: bool,
    quiet: bool,
}

impl Output {
    /// An output in the asked form.
    #[must_use]
    pub const fn new(json: bool, quiet: bool) -> Self {
        Self { json, quiet }
    }

    /// Whether the reader is a program.
    #[must_use]
    pub const fn is_json(self) -> bool {
        self.json
    }

    /// Returns whether notes and progress are suppressed.
    #[must_use]
    pub const fn is_quiet(self) -> bool {
        self.quiet
    }

    /// Prints the end of a verb and says which code to exit with.
    ///
    /// A reader that went away is not an error of the verb: what was done stays done.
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

    /// A line that belongs to the reply and is printed before the verb ends; nothing with `--json`.
    pub fn say(self, text: &str) {
        if !self.json {
            line(&mut io::stdout().lock(), text);
        }
    }

    /// A remark for whoever watches.
    pub fn note(self, text: &str) {
        if !self.quiet {
            line(&mut io::stderr().lock(), text);
        }
    }

    /// A line that must be seen whatever was asked for: what somebody is about to sign.
    pub fn must_see(self, text: &str) {
        line(&mut io::stderr().lock(), text);
        crate::terminal::keep_for_question(&plain(text));
    }

    /// Prints what somebody is about to sign. Numbered, so that two people who compare what they see over the telephone can name a line;
    /// broken here and marked, so that the rest of a long line never looks like another one.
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

fn line(to: &mut impl Write, text: &str) {
    // A closed pipe has nobody left to tell.
    let _closed = writeln!(to, "{}", plain(text));
}

/// The text without anything that could steer a terminal: much of it comes from services that are not trusted.
fn plain(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for c in text.chars() {
        if c.is_control() && c != '\n' && c != '\t' {
            plain.extend(c.escape_unicode());
        } else {
            plain.push(c);
        }
    }
    plain
}

/// The longest row, in bytes: no character takes more columns than it has bytes, and terminals have 80 columns.
const ROW: usize = 74;

/// Breaks a line into rows, between words where it can.
fn rows(text: &str) -> Vec<&str> {
    let (mut rows, mut rest) = (Vec::new(), text);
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

/// The words of a node, as a terminal may show them.
#[must_use]
pub fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(200).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_is_printed_steers_the_terminal() {
        assert_eq!(plain("a\u{1b}[2Kb\r\u{9b}c\n\td"), "a\\u{1b}[2Kb\\u{d}\\u{9b}c\n\td");
    }

    #[test]
    fn the_rest_of_a_long_line_is_marked_as_such() {
        let padded = format!("note by the initiator: rent{}   9  transfer", " ".repeat(60));
        let parts = rows(&padded);
        assert!(parts.len() > 1 && parts.iter().all(|row| row.len() <= ROW));
        assert_eq!(parts.concat(), padded, "nothing is lost");
        let wide = "\u{6587}".repeat(100);
        assert_eq!(rows(&wide).concat(), wide);
        assert_eq!(rows("short"), ["short"]);
    }
}
