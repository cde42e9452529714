//! The books: one final row for every change of a watched balance, in signed pages.
//!
//! The store books the changes that a quorum reports. These modules find the others, and deliver
//! the pages.
//!
//! | module | responsibility |
//! |---|---|
//! | `reconciler`, `rotation` | chooses the balances to compare: the due ones; all in turn |
//! | `batch`, `comparison` | reconciles them; compares their readings with the books |
//! | `quorum_reader`, `quorum`, `history` | asks the endpoints; counts answers; caches them |
//! | `search`, `remainder` | finds the blocks of a difference; books what has no cause |
//! | `investigation`, `explanation` | weighs the evidence about one block; makes its rows |
//! | `sealer`, `courier`, `recovery` | makes pages; sends them; fetches them back after a loss |

mod batch;
mod comparison;
pub(super) mod courier;
mod explanation;
mod history;
mod investigation;
mod quorum;
mod quorum_reader;
pub(super) mod reconciler;
pub(super) mod recovery;
mod remainder;
mod rotation;
pub(super) mod sealer;
mod search;
