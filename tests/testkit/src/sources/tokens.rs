//! Splits Rust source text into tokens.

pub(super) fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Returns the words, `::` and single punctuation marks of the text. Comments and the literals of
/// strings and characters are left out.
pub(super) fn tokenize(text: &str) -> Vec<String> {
    let mut tokens = Vec::new();
    let mut rest = text.trim_start();
    while let Some(first) = rest.chars().next() {
        if let Some(after) = skip_comment(rest).or_else(|| skip_literal(rest)) {
            rest = after.trim_start();
            continue;
        }
        let length = match first {
            _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
            _ if rest.starts_with("::") => 2,
            _ => first.len_utf8(),
        };
        let (token, after) = rest.split_at(length);
        tokens.push(token.to_owned());
        rest = after.trim_start();
    }
    tokens
}

fn skip_comment(text: &str) -> Option<&str> {
    let end = match text.as_bytes() {
        [b'/', b'/', ..] => "\n",
        [b'/', b'*', ..] => "*/",
        _ => return None,
    };
    Some(text.split_once(end).unwrap_or_default().1)
}

fn skip_literal(text: &str) -> Option<&str> {
    let mut chars = text.strip_prefix(['b', 'c']).unwrap_or(text).chars();
    let quote = match chars.next()? {
        'r' => {
            let raw = chars.as_str();
            let (hashes, quoted) = raw.split_at(raw.find(|c| c != '#')?);
            return Some(quoted.strip_prefix('"')?.split_once(&format!("\"{hashes}"))?.1);
        }
        '"' => '"',
        // Any other apostrophe starts a lifetime or a label.
        '\'' if chars.as_str().starts_with('\\') || chars.clone().nth(1) == Some('\'') => '\'',
        _ => return None,
    };
    loop {
        match chars.next()? {
            '\\' => drop(chars.next()),
            c if c == quote => return Some(chars.as_str()),
            _ => {}
        }
    }
}

/// Removes the modules and imports under `#[cfg(test)]`, and returns the modules' names.
pub(super) fn remove_unit_tests(tokens: &mut Vec<String>) -> Vec<String> {
    let (mut modules, mut start) = (Vec::new(), 0);
    let attribute = ["#", "[", "cfg", "(", "test", ")", "]"];
    while let Some(offset) = tokens[start..].windows(attribute.len()).position(|it| it == attribute)
    {
        start += offset;
        let item = &tokens[start..];
        let find = |ends: &[&str]| item.iter().position(|it| ends.contains(&it.as_str()));
        let last = find(&["mod", "use", "{", ";"]).and_then(|at| match item[at].as_str() {
            "mod" => {
                modules.push(item[at + 1].clone());
                Some(closing_brace(item, at + 2))
            }
            "use" => find(&[";"]),
            _ => None,
        });
        match last {
            Some(last) => drop(tokens.drain(start..=start + last)),
            None => start += 1,
        }
    }
    modules
}

/// Returns the index of the brace that closes the one at `open`, or `open` for any other token.
pub(super) fn closing_brace(tokens: &[String], open: usize) -> usize {
    let mut depth = 0;
    let closes = |at: &usize| {
        depth += i32::from(tokens[*at] == "{") - i32::from(tokens[*at] == "}");
        depth == 0
    };
    (open..tokens.len()).find(closes).expect("balanced braces")
}
