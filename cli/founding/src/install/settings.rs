//! Changes one value in a configuration and preserves its comments and order.

use std::ops::Range;

use toml::de::{DeTable, DeValue};
use zeroize::Zeroizing;

/// Sets a dotted key to a string. Returns `None` if the key's table is written in a form that no
/// line can be added to.
pub(super) fn set(text: &str, key: &str, value: &str) -> Option<Zeroizing<String>> {
    let text = text.trim_start_matches('\u{feff}');
    let value = toml::Value::from(value).to_string();
    let (tables, name) = key.rsplit_once('.').unwrap_or(("", key));
    let document = DeTable::parse(text).ok()?;

    let mut table = document.get_ref();
    // The offset of the line after the table's header, or 0 for the top level, which has none.
    let mut start = 0;
    for part in tables.split_terminator('.') {
        let Some((header, below)) = table.iter().find(|(key, _)| key.get_ref() == part) else {
            let added = format!("\n[{tables}]\n{name} = {value}\n");
            return splice(text, text.len()..text.len(), &added);
        };
        let DeValue::Table(below) = below.get_ref() else {
            return None;
        };
        let line = text.get(header.span().end..)?.split_inclusive('\n').next();
        start = header.span().end.checked_add(line?.len())?;
        table = below;
    }

    match table.iter().find(|(key, _)| key.get_ref() == name) {
        Some((_, old)) => splice(text, old.span(), &value),
        None if start == 0 => splice(text, 0..0, &format!("{name} = {value}\n")),
        None => {
            let header = text.get(..start)?.lines().next_back()?.trim_start();
            if !header.starts_with('[') {
                return None;
            }
            let end = if start == text.len() { "\n" } else { "" };
            let added = format!("{end}{name} = {value}\n");
            splice(text, start..start, &added)
        }
    }
}

fn splice(text: &str, old: Range<usize>, new: &str) -> Option<Zeroizing<String>> {
    let parts = [text.get(..old.start)?, new, text.get(old.end..)?];
    Some(Zeroizing::new(parts.concat()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_replaced_or_added_and_nothing_else_changes() {
        for (before, key, after) in [
            ("a = 'x' # why\r\nb = 1\r\n", "a", "a = \"/v\" # why\r\nb = 1\r\n"),
            ("\u{feff}# c\n[t]\na = 1\n", "a", "a = \"/v\"\n# c\n[t]\na = 1\n"),
            ("a = 1", "t.a", "a = 1\n[t]\na = \"/v\"\n"),
            ("[t] # c\nb = 1\n", "t.a", "[t] # c\na = \"/v\"\nb = 1\n"),
            ("[t]", "t.a", "[t]\na = \"/v\"\n"),
            ("t = { a = 'x' }\n", "t.a", "t = { a = \"/v\" }\n"),
            ("[s.x]\na = 1\n[s.y]\na = 2\n", "s.y.a", "[s.x]\na = 1\n[s.y]\na = \"/v\"\n"),
        ] {
            assert_eq!(*set(before, key, "/v").expect(before), after);
        }
        assert!(set("t = { b = 1 }\n", "t.a", "/v").is_none());
        assert!(set("t.b = 1\n", "t.a", "/v").is_none());
    }

    #[test]
    fn a_path_stays_text() {
        let path = "/a\"\nb = '\\";
        let text = set("a = 1\n", "a", path).expect("set");
        let read: toml::Table = text.parse().expect("TOML");
        assert_eq!((read.len(), read["a"].as_str()), (1, Some(path)));
    }
}
