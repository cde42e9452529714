//! Chooses the chains on which a key's addresses are shown, by the wallets that it serves.

use std::collections::BTreeSet;

use quorate_client::Client;
use quorate_policy::{
    chain::{Chain, implementation},
    document::{Document, PolicyHash},
    installed::networks::main_network_of,
};

use crate::{output::Output, verbs::transfer::active_policy_and_hash};

/// The chains of a key's wallets in the policy in force.
pub(super) struct WalletChains(BTreeSet<Chain>);

impl WalletChains {
    /// Fetches the chains, and the policy's hash if it selects an opaque chain for the addresses.
    /// A key has addresses before any policy exists, so a failure is no error.
    pub(super) async fn fetch(client: &Client, key_id: &[u8]) -> (Self, Option<PolicyHash>) {
        let (policy, hash) = active_policy_and_hash(client).await.ok().unzip();
        let chains = Self::new(policy.as_ref(), key_id);
        let hash = chains.opaque().and(hash);
        (chains, hash)
    }

    pub(super) fn new(policy: Option<&Document>, key_id: &[u8]) -> Self {
        let wallets = policy.into_iter().flat_map(|document| document.wallets().values());
        Self(wallets.filter(|wallet| wallet.key_id == key_id).map(|wallet| wallet.chain).collect())
    }

    /// Returns the name of the chain, if the key serves an opaque wallet.
    pub(super) fn opaque(&self) -> Option<String> {
        self.0.iter().find(|chain| is_opaque(**chain)).map(Chain::to_string)
    }

    /// Warns if the key's wallets rule out a wallet on the chain of a shown address.
    pub(super) fn warn_if_unspendable(&self, output: Output, addresses: &[(&str, String)]) {
        let chains = addresses.iter().filter_map(|(chain, _)| Chain::parse(chain).ok());
        for shown in chains.filter(|shown| !self.0.contains(shown)) {
            let excludes =
                |used: &&Chain| is_opaque(**used) || main_network_of(**used) == Some(shown);
            if let Some(used) = self.0.iter().find(excludes) {
                output.must_see(&format!(
                    "WARNING: this key serves {used}, so it cannot get a wallet on {shown}. Pay nothing to its address there."
                ));
            }
        }
    }
}

fn is_opaque(chain: Chain) -> bool {
    !implementation(chain.family()).decodes_effects()
}
