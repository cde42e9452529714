//! Refuses new versions that are tightenings only by the classification of older builds.

use super::matches::Nesting;
use super::rules::compare_rules;
use super::{Change, classify};
use crate::document::Document;

/// Error for a version that is classified as a tightening, but lifts conditions from nested calls or
/// wrapped coins.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "this version is refused as a tightening, because it lifts conditions from decoded contract calls or wrapped coins ({reason}); set schema = 2 to submit it as a loosening, or keep the rule and add a deny rule"
)]
pub struct UnsafeTightening {
    reason: String,
}

/// Checks a newly submitted version against its predecessor.
///
/// Stored and attested versions must not be checked: older builds accepted them, and every node
/// must be able to follow that history.
///
/// # Errors
/// [`UnsafeTightening`].
pub fn check_tightening(old: &Document, new: &Document) -> Result<(), UnsafeTightening> {
    if Nesting::between(old, new) != Nesting::Ignored {
        return Ok(());
    }
    let mut loosened = Vec::new();
    compare_rules(old, new, Nesting::BuiltIn, &mut loosened);
    match loosened.into_iter().next() {
        Some(reason) if classify(old, new).change == Change::Tighten => {
            Err(UnsafeTightening { reason })
        }
        _ => Ok(()),
    }
}
