//! Watch-only descriptors of a key's Bitcoin wallet; docs/reference/chains/bitcoin.md explains
//! their use.

use quorate_client::PublicKey;
use quorate_policy::{bitcoin::descriptor::Descriptors, chain::Chain};
use quorate_proto::keys::DerivationPath;
use serde_json::{Value, json};

/// The descriptors of a wallet on one network, if it has any.
pub(super) struct WatchOnlyWallet<'a> {
    chain: String,
    wallet: &'a DerivationPath,
    descriptors: Option<Descriptors>,
}

impl<'a> WatchOnlyWallet<'a> {
    /// Derives the descriptors for the Bitcoin network among `chains`.
    pub(super) fn new(key: &PublicKey, chains: &[Chain], wallet: &'a DerivationPath) -> Self {
        let bitcoin = chains.iter().find(|chain| matches!(chain, Chain::Bitcoin(_)));
        let chain = bitcoin.map(Chain::to_string).unwrap_or_default();
        Self { descriptors: key.descriptors(&chain, wallet), chain, wallet }
    }

    /// One line for the extended key, and one for each descriptor with the path of its addresses.
    pub(super) fn lines(&self) -> String {
        let Some(known) = &self.descriptors else {
            return String::new();
        };
        let Self { chain, wallet, .. } = self;
        [
            format!("watch-only  {}  ({chain})", known.extended_key),
            format!("  {wallet}      {}", known.own),
            format!("  {wallet}/*    {}", known.numbered),
            format!("  {wallet}/0/*  {}  (receive)", known.receive),
            format!("  {wallet}/1/*  {}  (change)", known.change),
        ]
        .map(|line| line + "\n")
        .concat()
    }

    pub(super) fn json(&self) -> Value {
        let Some(known) = &self.descriptors else {
            return json!({});
        };
        json!({(self.chain.as_str()): {
            "path": self.wallet.to_string(), "extended_key": known.extended_key, "own": known.own, "numbered": known.numbered,
            "receive": known.receive, "change": known.change,
        }})
    }
}
