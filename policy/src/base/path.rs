//! Derivation paths as text.
//!
//! A path lists the child indices that lead from a stored key, `m`, to a derived key (BIP 32).
//! Hardened steps need the whole secret key, which no node has, so they are never parsed.

/// The maximum length of a derivation path, including the steps that a transaction adds to the
/// wallet's.
pub const MAX_PATH: usize = 16;

/// Formats a path such as `m/0/5`, with hardened steps as `84h`.
pub(crate) fn path_text(path: &[u32]) -> String {
    const HARDENED: u32 = 1 << 31;
    path.iter().fold("m".to_owned(), |mut text, step| {
        text.push_str(&match step.checked_sub(HARDENED) {
            Some(index) => format!("/{index}h"),
            None => format!("/{step}"),
        });
        text
    })
}

/// Parses a path such as `m/0/5`: at most [`MAX_PATH`] canonical decimal numbers below 2^31.
pub(crate) fn parse_path(text: &str) -> Result<Vec<u32>, &'static str> {
    const HARDENED: u32 = 1 << 31;
    let wrong = "a path is m, or m/ and numbers below 2^31 with slashes between; hardened steps need the secret key";
    if text == "m" {
        return Ok(Vec::new());
    }

    let steps = text.strip_prefix("m/").ok_or(wrong)?.split('/');
    let path: Vec<u32> = steps
        .map(|step| {
            step.parse()
                .ok()
                .filter(|index: &u32| *index < HARDENED && index.to_string() == step)
                .ok_or(wrong)
        })
        .collect::<Result<_, _>>()?;

    if path.len() > MAX_PATH {
        return Err("a path has at most 16 steps");
    }
    Ok(path)
}

/// The highest non-hardened child index.
pub(super) const LAST_INDEX: u32 = (1 << 31) - 1;

/// Parses a non-hardened child index in canonical decimal.
pub(crate) fn parse_index(text: &str) -> Option<u32> {
    text.parse().ok().filter(|index: &u32| *index <= LAST_INDEX && index.to_string() == text)
}
