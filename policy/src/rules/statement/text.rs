//! The text format of statements: `key: value` lines in a fixed order.
//!
//! A *statement* is a text that a person or machine signs, such as an approval. Its first line
//! names its kind. It may end with a *description* for the signer, in lines whose key is `line`.

use super::StatementError;
use crate::base::bounds::MAX_BODY;
use crate::base::codec::is_printable;
use crate::base::text::check_line;
use crate::base::time::parse_utc;

/// The prefix of a request's note, the only free text that may use any script.
pub(crate) const NOTE: &str = "note by the initiator: ";

/// Writes a statement line by line.
#[derive(Debug)]
pub(crate) struct TextWriter(String);

impl TextWriter {
    pub(crate) fn new(first_line: &str) -> Self {
        Self(format!("{first_line}\n"))
    }

    #[must_use]
    pub(crate) fn line(mut self, key: &str, value: &str) -> Self {
        self.0.push_str(key);
        self.0.push_str(": ");
        self.0.push_str(value);
        self.0.push('\n');
        self
    }

    /// Appends a statement's description as `line` entries.
    #[must_use]
    pub(crate) fn description(self, words: &[String]) -> Self {
        words.iter().fold(self, |writer, line| writer.line("line", line))
    }

    pub(crate) fn finish(self) -> Vec<u8> {
        self.0.into_bytes()
    }
}

/// Reads a statement line by line, expecting each key in its fixed position.
#[derive(Debug)]
pub(crate) struct TextReader<'a> {
    lines: core::iter::Peekable<core::str::Split<'a, char>>,
    number: usize,
}

impl<'a> TextReader<'a> {
    /// Checks size and characters and returns the first line with a reader over the rest.
    pub(crate) fn new(body: &'a [u8]) -> Result<(&'a str, Self), StatementError> {
        if body.len() > MAX_BODY {
            return Err(StatementError::TooLong { len: body.len(), max: MAX_BODY });
        }
        let text = core::str::from_utf8(body)
            .map_err(|error| StatementError::NotText { offset: error.valid_up_to() })?;

        // Every line except a request's note must be printable ASCII.
        let mut start = 0_usize;
        for line in text.split('\n') {
            let printable = |byte| (0x20..=0x7e).contains(&byte);
            if !line.strip_prefix("line: ").is_some_and(is_note)
                && let Some(at) = line.bytes().position(|byte| !printable(byte))
            {
                return Err(StatementError::NotText { offset: start.saturating_add(at) });
            }
            start = start.saturating_add(line.len()).saturating_add(1);
        }

        let text = text.strip_suffix('\n').ok_or(StatementError::NoFinalNewline)?;
        let mut lines = text.split('\n').peekable();
        let first = lines.next().unwrap_or_default();
        Ok((first, Self { lines, number: 1 }))
    }

    /// The value of the next line, which must have this key.
    pub(crate) fn value(&mut self, key: &'static str) -> Result<&'a str, StatementError> {
        self.number = self.number.saturating_add(1);
        let line = self.number;
        let value = self
            .lines
            .next()
            .and_then(|text| text.strip_prefix(key))
            .and_then(|rest| rest.strip_prefix(": "))
            .ok_or(StatementError::Expected { line, key })?;

        if is_value(value) || (key == "line" && is_note(value)) {
            Ok(value)
        } else {
            Err(StatementError::BadValue { key })
        }
    }

    /// Returns the values of all remaining lines, which must have this key.
    pub(crate) fn values(&mut self, key: &'static str) -> Result<Vec<String>, StatementError> {
        let mut values = Vec::new();
        while self.lines.peek().is_some() {
            values.push(self.value(key)?.to_owned());
        }
        Ok(values)
    }

    /// Reads a run of 0 to `most` consecutive lines with this key, and returns their values.
    pub(crate) fn run(
        &mut self,
        key: &'static str,
        most: usize,
    ) -> Result<Vec<&'a str>, StatementError> {
        let mut values = Vec::new();
        let has_key =
            |text: &&str| text.strip_prefix(key).is_some_and(|rest| rest.starts_with(": "));
        while self.lines.peek().is_some_and(has_key) {
            if values.len() >= most {
                return Err(StatementError::BadValue { key });
            }
            values.push(self.value(key)?);
        }
        Ok(values)
    }

    /// Checks that the remaining lines are exactly this description.
    pub(crate) fn expect_description(&mut self, words: &[String]) -> Result<(), StatementError> {
        if self.values("line")? == words {
            Ok(())
        } else {
            Err(StatementError::BadValue { key: "line" })
        }
    }

    /// Checks that no lines remain.
    pub(crate) fn finish(mut self) -> Result<(), StatementError> {
        match self.lines.next() {
            None => Ok(()),
            Some(_) => Err(StatementError::Unexpected { line: self.number.saturating_add(1) }),
        }
    }
}

/// Returns whether a text is a valid value: non-empty printable ASCII without a leading or trailing
/// space.
pub(crate) fn is_value(text: &str) -> bool {
    !text.is_empty() && is_printable(text) && !text.starts_with(' ') && !text.ends_with(' ')
}

/// Returns whether a text is a request's note line. Only notes may use non-ASCII scripts, so that
/// no look-alike character can appear in amounts or addresses.
pub(crate) fn is_note(text: &str) -> bool {
    text.strip_prefix(NOTE).is_some_and(|note| !note.is_empty() && check_line(note).is_ok())
}

/// Parses a timestamp in canonical form.
pub(crate) fn parse_time(key: &'static str, text: &str) -> Result<u64, StatementError> {
    parse_utc(text).map_err(|_| StatementError::BadValue { key })
}

/// Lower-case hexadecimal of exactly `N` bytes.
pub(crate) fn parse_hex<const N: usize>(
    key: &'static str,
    text: &str,
) -> Result<[u8; N], StatementError> {
    let bad = StatementError::BadValue { key };
    let bytes = hex::decode(text).map_err(|_| bad.clone())?;
    let bytes = <[u8; N]>::try_from(bytes).map_err(|_| bad.clone())?;
    if hex::encode(bytes) == text { Ok(bytes) } else { Err(bad) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_canonical_times_parse() {
        assert_eq!(parse_time("t", "2026-11-20T10:00:00.123Z"), Ok(1_795_168_800_123));
        for bad in [
            "2026-11-20T10:00:00.000Z",
            "2026-11-20T10:00:00.1230Z",
            "2026-11-20t10:00:00.123z",
            "2026-11-20 10:00:00.123Z",
            "2026-11-20T11:00:00.123+01:00",
            "1969-12-31T23:59:59.999Z",
            "1795168800123",
            "",
        ] {
            assert_eq!(parse_time("t", bad), Err(StatementError::BadValue { key: "t" }), "{bad}");
        }
    }

    #[test]
    fn only_canonical_hex_parses() {
        assert_eq!(parse_hex::<2>("h", "0aff"), Ok([10, 255]));
        for bad in ["0AFF", "0af", "0aff00", "", "0x0aff"] {
            assert_eq!(
                parse_hex::<2>("h", bad),
                Err(StatementError::BadValue { key: "h" }),
                "{bad}"
            );
        }
    }
}
