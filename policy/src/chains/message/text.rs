//! Renders untrusted text so that it cannot mislead an approver.

/// The most characters of a text in one line.
const PER_LINE: usize = 100;

/// Converts text to unambiguous printable ASCII by escaping quotes, backslashes and all other
/// characters.
pub(crate) fn escaped(text: &str) -> String {
    text.chars().map(escape).collect()
}

fn escape(character: char) -> String {
    match character {
        '"' | '\\' => format!("\\{character}"),
        ' '..='~' => character.to_string(),
        '\n' => "\\n".to_owned(),
        _ => character.escape_unicode().to_string(),
    }
}

/// Renders a whole text in labelled, quoted lines. A line ends after each line break of the text,
/// and at [`PER_LINE`] characters.
pub(crate) fn quoted(label: &str, text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    for character in text.chars() {
        line.push_str(&escape(character));
        if character == '\n' || line.len() >= PER_LINE {
            lines.push(core::mem::take(&mut line));
        }
    }

    if !line.is_empty() || lines.is_empty() {
        lines.push(line);
    }
    let lines = lines.into_iter();
    lines.map(|line| format!("{label} \"{line}\"")).collect()
}

#[cfg(test)]
mod tests {
    use super::{PER_LINE, quoted};

    #[test]
    fn a_text_is_shown_whole_and_cannot_end_its_quotes() {
        assert_eq!(quoted("text:", ""), ["text: \"\""]);
        assert_eq!(
            quoted("text:", "a\n\"b\" \\ \u{e9}\u{202e}\n"),
            ["text: \"a\\n\"", "text: \"\\\"b\\\" \\\\ \\u{e9}\\u{202e}\\n\""]
        );
        let long = "x".repeat(PER_LINE * 2 + 1);
        let lines = quoted("text:", &long);
        assert_eq!(lines.len(), 3);
        let shown: String = lines.iter().flat_map(|line| line.split('"').nth(1)).collect();
        assert_eq!(shown, long);
    }
}
