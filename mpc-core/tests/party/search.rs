//! Exhaustive searches on three real parties. `docs/internals/party.md` states their bounds.

mod faults;
mod histories;
mod injection;
mod invariants;
mod run;
mod state;

/// Parties by number, in ascending order.
type Nodes = &'static [usize];

const ALL: Nodes = &[0, 1, 2];
const PAIRS: [Nodes; 3] = [&[0, 1], &[0, 2], &[1, 2]];
const CHEATER: usize = 2;
const THRESHOLD: u16 = 2;

/// Raises a bound by `QUORATE_SEARCH_DEEPER`.
fn bound(default: usize) -> usize {
    let extra = std::env::var("QUORATE_SEARCH_DEEPER");
    default + extra.map_or(0, |extra| extra.parse().expect("set QUORATE_SEARCH_DEEPER to a number"))
}
