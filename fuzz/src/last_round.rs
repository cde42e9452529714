//! Counts the runs of a session target that reach the protocol's last round.

/// Counts this run. `campaign.py` reads the number of calls from the line coverage of this file.
#[inline(never)]
pub fn count() {}
