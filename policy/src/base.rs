//! The lowest layer: values, encodings and credentials that know no chain and no policy.

pub mod amount;
pub(crate) mod assurance;
pub(crate) mod bounds;
pub mod child_range;
pub mod cluster;
pub mod codec;
pub mod credential;
pub mod digest;
pub mod digits;
pub mod ed25519;
pub mod id;
#[cfg(not(quorate_node_only))]
pub mod initiator;
pub(crate) mod moment;
pub mod passkey;
pub(crate) mod path;
pub(crate) mod problem;
pub(crate) mod public_key;
pub mod quota_share;
pub(crate) mod record_id;
pub mod sshsig;
pub mod text;
pub mod time;
pub(crate) mod toml_reader;
mod verified;
pub mod wallet_selector;
