//! Signing channels between a device and a server that hold a 2-of-2 key.
//!
//! The device calls [`Party::connect`] and [`Channel::sign`]. The server calls [`Party::accept`],
//! takes each [`Proposal`] from [`ServerChannel::next`], and approves or declines it. Only the
//! device learns the signatures.
//!
//! | operation, for up to 16 items | requests |
//! |---|--:|
//! | connect | 1 |
//! | ECDSA, or [`Channel::prepare`] | 2 |
//! | prepared ECDSA, Ed25519, Taproot | 1 |
//!
//! The crate `quorate-committee` runs the same steps between any two holders of a committee.
//!
//! # Security
//! Pair setups and nonces exist only in the memory of one channel, so a restored or copied store
//! reuses none of them. A failed or cancelled exchange destroys them and closes the channel. Never
//! resume a snapshot of a device's memory twice. `docs/internals/channels.md` is the specification.
//!
//! [`Party::connect`]: super::Party::connect
//! [`Party::accept`]: super::Party::accept
//!
//! # Examples
//! The device:
//! ```no_run
//! # use quorate_core::io::{FileStore, UnixTransport};
//! use quorate_core::party::channel::{Item, Scheme};
//!
//! # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>, server: quorate_core::id::NodeId) -> Result<(), Box<dyn std::error::Error>> {
//! let mut channel = party.connect("wallet", server).await?;
//! let item = Item::new(Scheme::Ed25519, "m".parse()?, "hello");
//! let signatures = channel.sign("payment-1", &[item]).await?;
//! # Ok(()) }
//! ```
//! The server:
//! ```no_run
//! # use quorate_core::io::{FileStore, UnixTransport};
//! use quorate_core::party::channel::Item;
//!
//! # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>, now_unix_ms: fn() -> u64) -> Result<(), Box<dyn std::error::Error>> {
//! let is_allowed = |item: &Item| item.preimage == b"hello";
//! let mut channel = party.accept("wallet").await?;
//! while let Some(proposal) = channel.next().await? {
//!     if proposal.items().iter().all(is_allowed) {
//!         proposal.approve(&[], now_unix_ms()).await?;
//!     } else {
//!         proposal.decline("outside the policy").await?;
//!     }
//! }
//! # Ok(()) }
//! ```

mod batch;
mod device;
mod error;
mod example;
mod ledger;
mod message;
mod pair;
mod pool;
mod proposal;
mod registry;
mod replies;
mod requests;
#[cfg(feature = "testing")]
mod rigged;
mod schnorr;
mod server;
mod signer;
mod wire;

pub use self::batch::{Item, Scheme, Signed};
pub use self::device::Channel;
pub use self::error::{ChannelError, CloseReason, Decline};
pub use self::example::example_key;
pub use self::ledger::{Charge, Outcome};
#[doc(hidden)]
pub use self::pair::{
    FailedCheck, Frames, PairClient, PairError, PairHandshake, PairRound, PairServer, PairSigner,
    RoundStep, StoredSigner,
};
pub use self::proposal::Proposal;
pub use self::server::ServerChannel;
pub(super) use self::wire::is_hello;
use super::SignError;

/// Most items in a batch, and most prepared signatures of a channel.
pub const MAX_BATCH: usize = 16;

/// Most bytes in the preimages and the context of a batch together.
pub const MAX_BATCH_BYTES: usize = 1 << 18;

/// Most open channels of a key. A further one closes the least recently used.
pub const MAX_CHANNELS: usize = 16;

/// Longest request or reply in bytes, without the headers of its one or two frames.
pub const MAX_MESSAGE: usize = 3 << 19;

/// Time in milliseconds after which a server closes a channel without requests.
pub const IDLE_TIMEOUT_MS: u64 = 120_000;
