//! Keeps the sending address of every transfer fixed.
//!
//! A party accepts a transfer under at most one sending address. A transfer names its wallet, key
//! and chain, and the policy supplies the derivation path, so:
//!
//! * a new version cannot change the paths of a wallet id that has ever had a relayer;
//! * a stored or replicated version may, because earlier releases accepted that. Each transfer then
//!   belongs to the old or to the new paths, by its signed creation time.
//!
//! Two sending addresses have independent nonces and coins, so the chain could confirm a payment
//! from each.

use core::ops::Range;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::Installed;
use crate::base::bounds::MAX_SKEW_MS;
use crate::base::child_range::ChildRange;
use crate::base::id::WalletId;
use crate::base::path::path_text;
use crate::base::problem::{DocumentError, Problem};
use crate::rules::document::relayer::relayers;
use crate::rules::document::{Document, Wallet};

/// The paths of every wallet id that has had a relayer, as of one policy version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SenderHistory {
    /// Shared between versions, since few of them add a wallet.
    pinned: Arc<BTreeMap<WalletId, PinnedPaths>>,
    /// The creation time from which the next version pays a wallet's transfers from other paths.
    ends_ms: BTreeMap<WalletId, u64>,
}

/// The derivation paths from which one wallet pays its transfers.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PinnedPaths {
    path: Vec<u32>,
    /// The path of every possible deposit address, once the wallet has had any.
    children: Option<ChildRange>,
    /// The earliest creation time of a transfer from these paths; zero unless they have changed.
    since_ms: u64,
}

impl PinnedPaths {
    /// Returns the policy key that contradicts these paths, and the value that it must keep.
    fn conflict(&self, document: &Document, wallet: &Wallet) -> Option<(&'static str, String)> {
        if wallet.path != self.path {
            return Some(("path", format!("path = \"{}\"", path_text(&self.path))));
        }
        let (pinned, range) = self.children.as_ref().zip(document.children_of(&wallet.id))?;
        (!pinned.includes(range)).then(|| ("children", format!("its children within {pinned}")))
    }
}

impl SenderHistory {
    /// Returns the history as of the next version, which this party applies from `applied_ms`.
    pub(super) fn after(&self, next: &Document, applied_ms: u64) -> Self {
        let mut pinned = Arc::clone(&self.pinned);
        let ids = self.pinned.keys().chain(relayers(next).flat_map(|relayer| &relayer.wallets));
        for wallet in ids.filter_map(|id| next.wallets().get(id)) {
            let before = self.pinned.get(&wallet.id);
            let since_ms = before.map_or(0, |paths| match paths.conflict(next, wallet) {
                // New paths start only after the allowed clock skew, because the old version
                // accepted transfers that were dated ahead of the clock.
                Some(_) => {
                    applied_ms.saturating_add(MAX_SKEW_MS).max(paths.since_ms).saturating_add(1)
                }
                None => paths.since_ms,
            });

            let children = next.children_of(&wallet.id).map(ChildRange::with_all_indices);
            let children = children.or_else(|| before?.children.clone());
            let paths = PinnedPaths { path: wallet.path.clone(), children, since_ms };
            if before != Some(&paths) {
                Arc::make_mut(&mut pinned).insert(wallet.id.clone(), paths);
            }
        }
        Self { pinned, ends_ms: BTreeMap::new() }
    }

    /// Returns this history without the transfers that the next version pays from other paths. That
    /// version can stay pending beyond its activation time, while witnessed time lags.
    pub(crate) fn until(&self, next: &Self) -> Self {
        let changed = self.pinned.iter().filter_map(|(id, paths)| {
            let since_ms = next.pinned.get(id)?.since_ms;
            (since_ms != paths.since_ms).then(|| (id.clone(), since_ms))
        });
        Self { pinned: Arc::clone(&self.pinned), ends_ms: changed.collect() }
    }

    /// Returns the creation times of the transfers that a wallet pays under this version, in Unix
    /// milliseconds; `None` if it pays all of them.
    pub(crate) fn period(&self, wallet: &str) -> Option<Range<u64>> {
        let id = WalletId::parse(wallet).ok()?;
        let since_ms = self.pinned.get(&id)?.since_ms;
        let end_ms = self.ends_ms.get(&id).copied();
        (since_ms > 0 || end_ms.is_some()).then(|| since_ms..end_ms.unwrap_or(u64::MAX))
    }

    fn check(&self, next: &Document) -> Result<(), DocumentError> {
        let problem = self.pinned.iter().find_map(|(id, paths)| {
            let (key, kept) = paths.conflict(next, next.wallets().get(id)?)?;
            let message = format!(
                "wallet {id} has had a relayer, so its sending addresses cannot change; keep {kept}, or use a new wallet id"
            );
            Some(Problem { line: 1, column: 1, path: format!("wallet.{key}"), message })
        });
        problem.map_or(Ok(()), |problem| Err(DocumentError { problems: vec![problem] }))
    }
}

/// Checks that a newly submitted version keeps the paths of every wallet id that has had a relayer.
///
/// # Errors
/// It changes one.
pub fn check_sender_history(current: &Installed, next: &Document) -> Result<(), DocumentError> {
    current.senders.check(next)
}

/// Like [`check_sender_history`], for a caller that knows only the preceding version.
///
/// # Errors
/// It changes a path of a wallet that has a relayer in `previous`.
pub fn check_senders_kept(previous: &Document, next: &Document) -> Result<(), DocumentError> {
    SenderHistory::default().after(previous, 0).check(next)
}
