//! How other wallet software watches a Bitcoin wallet of a key; docs/reference/chains/bitcoin.md says what to do with it.

use quorate_client::PublicKey;
use quorate_policy::descriptor::Descriptors;
use quorate_proto::keys::DerivationPath;
use serde_json::{Value, json};

/// The network on which a wallet is watched unless another one is named.
pub(super) const MAIN: &str = "bitcoin:mainnet";

/// A wallet on one network; empty where no other software can watch it.
pub(super) struct Watched<'a> {
    chain: &'a str,
    wallet: &'a DerivationPath,
    descriptors: Option<Descriptors>,
}

impl<'a> Watched<'a> {
    pub(super) fn new(key: &PublicKey, chain: &'a str, wallet: &'a DerivationPath) -> Self {
        Self { chain, wallet, descriptors: key.descriptors(chain, wallet) }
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
        json!({(self.chain): {
            "path": self.wallet.to_string(), "extended_key": known.extended_key, "own": known.own, "numbered": known.numbered,
            "receive": known.receive, "change": known.change,
        }})
    }
}
