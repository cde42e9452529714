//! Reads chain names in a policy.
//!
//! A chain has one canonical name, and may have aliases. An alias came with schema 2, so its
//! use is recorded with `note_schema_2_syntax`.

use core::cell::Cell;
use std::collections::BTreeSet;

use crate::base::problem::Problems;
use crate::base::toml_reader::Value;
use crate::chains::parse_in_policy;
use crate::chains::types::Chain;

/// Reads one chain.
pub(super) fn read_chain(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Chain> {
    noting_aliases(problems, |problems, parse| value.parsed(problems, parse))
}

/// Reads one chain or a list of them.
pub(super) fn read_chains(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<BTreeSet<Chain>> {
    noting_aliases(problems, |problems, parse| value.one_or_more(problems, parse))
}

/// Runs `read` with a parser of chain names. Aliases came with schema 2.
fn noting_aliases<T>(
    problems: &mut Problems<'_>,
    read: impl FnOnce(&mut Problems<'_>, &dyn Fn(&str) -> Result<Chain, String>) -> T,
) -> T {
    let has_alias = Cell::new(false);
    let result = read(problems, &|text| {
        let chain = parse_in_policy(text)?;
        has_alias.set(has_alias.get() || chain.to_string() != text);
        Ok(chain)
    });
    if has_alias.get() {
        problems.note_schema_2_syntax();
    }
    result
}
