//! The snippets of the user docs and READMEs. Functions around the fragments declare what the prose leaves to the reader.

mod channels;
mod committee_readme;
mod core_readme;
mod migration;
mod wallet_client_readme;
mod wallet_recovery;
mod wallet_restore;
mod wallet_review;
mod wallet_storage;

use quorate_core::io::{FileStore, UnixTransport};
use quorate_core::party::Party;

type Outcome = Result<(), Box<dyn std::error::Error>>;
type UnixParty = Party<FileStore, UnixTransport>;

fn main() {}
