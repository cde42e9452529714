//! Everyday changes to a policy document, for the CLI and the console.
//!
//! An edit is a plain value. Its `apply` takes a [`Draft`], which is the text of a valid document,
//! and returns another with notes for the author. Comments and layout are kept, and edits can be
//! chained. [`Draft::check_schema`] and [`Draft::warnings`] then judge all of them together.
//!
//! Messages name the CLI's commands and flags. The console words a [`Cause`] or a [`Caution`] itself.
//!
//! The crate uses no file, socket or clock, and prints nothing. The caller looks up what only the
//! cluster knows, such as a key's id or a wallet's main address, and passes it in.
//!
//! | module | edits |
//! |---|---|
//! | [`approver`] | adds and removes people, backends and credentials |
//! | [`wallet`] | adds a wallet with its rules and address list |
//! | [`asset`] | lets a wallet pay a token |
//! | [`limit`] | sets a wallet's spending limit |
//! | [`threshold`] | sets the amount above which a rule requires approvals, and their number |
//! | [`budget`] | adds a budget; sets its bounds; sets a price |
//! | [`hours`] | sets or removes a rule's working hours |
//! | [`vault`] | names or removes a wallet's cold storage |
//! | [`service`] | adds relayers, observers, watchers and sweepers |
//! | [`node`] | retires a node; sets the quota holders |
//! | [`acknowledgements`] | chooses the quorum that acknowledges each transfer |
//! | [`upgrade`] | moves a policy to the current schema |
//! | [`import_abi`] | drafts function rules from an ABI or an ERC-7730 descriptor |
//!
//! # Where to find a rule
//!
//! | rule | in `src/` |
//! |---|---|
//! | what a rule lets a wallet move; recognising the rules of services | `grants.rs` |
//! | existing rules must not bypass a new limit | `widening.rs` |
//! | every quorum must stay reachable | `quorums.rs` |
//! | copied conditions, and the default approvals and delay; the default `max_fee` | `conditions.rs`; `wallet/max_fee.rs` |
//! | the bound on a service's fees | `service/rules.rs` |
//! | changing TOML in place | `editor.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

pub mod acknowledgements;
pub mod approver;
pub mod asset;
pub mod budget;
mod caution;
mod conditions;
mod draft;
mod editor;
mod error;
pub mod grants;
pub mod hours;
pub mod import_abi;
pub mod limit;
pub mod node;
mod public_key;
mod quorums;
mod render;
pub mod service;
mod spending;
#[cfg(test)]
mod tests;
pub mod threshold;
pub mod upgrade;
pub mod vault;
pub mod wallet;
mod widening;

pub use self::{
    caution::{Caution, TokenGap},
    conditions::ApprovalTerms,
    draft::{Draft, check_successor},
    error::{Cause, EditError, ErrorKind, listed},
    public_key::HolderKey,
    spending::{Spending, typed_amount},
};
