//! Chooses the chains on which a key's addresses are shown.

use std::collections::BTreeSet;

use quorate_client::{Client, PublicKey, keys};
use quorate_policy::{
    chain::{Chain, implementation},
    document::{Document, PolicyHash},
    installed::networks::{is_test_network, main_network_of},
};
use quorate_proto::v1::KeyInfo;

use crate::{
    args::KeyAddressArgs,
    context::Context,
    fail::{Exit, Fail},
    verbs::{
        cluster::funding::{FundingCheck, check_funding, check_saved_funding},
        transfer::active_policy_and_hash,
    },
};

/// The confirmed policy, which is absent before the first one, and the nodes' reports.
pub(super) struct AddressChains {
    policy: Option<Document>,
    pub(super) funding: FundingCheck,
}

/// Checks the policy of `key address`: with the nodes, or for `--state` with `--policy`.
pub(super) async fn check_source(
    context: &Context,
    client: &Client,
    args: &KeyAddressArgs,
    policy: Option<PolicyHash>,
) -> Result<FundingCheck, Fail> {
    match &args.state {
        Some(file) => check_saved_funding(context, client, file, policy, args.policy),
        None => check_funding(context, client, policy).await,
    }
}

impl AddressChains {
    /// Fetches the policy. If that fails, the nodes must confirm that there is none.
    pub(super) async fn fetch(
        context: &Context,
        client: &Client,
        args: Option<&KeyAddressArgs>,
    ) -> Result<Self, Fail> {
        let (policy, hash) = active_policy_and_hash(client).await.ok().unzip();
        let funding = match args {
            Some(args) => check_source(context, client, args, hash).await?,
            None => check_funding(context, client, hash).await?,
        };
        Ok(Self { policy, funding })
    }

    /// Fails unless a key's addresses on a chain are safe to fund.
    pub(super) fn check(&self, info: &KeyInfo, chain: Chain) -> Result<(), Fail> {
        let served = self.served_by(info);
        let excludes = |used: &&Chain| is_opaque(**used) || main_network_of(**used) == Some(chain);
        if !served.contains(&chain)
            && let Some(used) = served.iter().find(excludes)
        {
            let message = format!("this key serves {used}, so it cannot get a wallet on {chain}");
            return Err(Fail::invalid(message).hint("create another key with `quorate key create`"));
        }
        self.funding.check_key(info, chain)
    }

    /// Returns the chains for a command that names none: that of the key's opaque wallet, or else
    /// each main network of its scheme. A test network that the key serves replaces a main network
    /// that fails the check.
    ///
    /// # Errors
    /// No chain passes the check.
    pub(super) fn default_chains(
        &self,
        info: &KeyInfo,
        key: &PublicKey,
    ) -> Result<Vec<Chain>, Fail> {
        let served = self.served_by(info);
        if let Some(opaque) = served.iter().copied().find(|chain| is_opaque(*chain)) {
            self.check(info, opaque)?;
            return Ok(vec![opaque]);
        }

        let mut chains = Vec::new();
        let mut refusal = None;
        for (name, _) in key.child(&keys::path("m")?)?.addresses() {
            let main = Chain::parse(name).map_err(Fail::failed)?;
            let is_test =
                |chain: &Chain| chain.family() == main.family() && is_test_network(*chain);
            for chain in [main].into_iter().chain(served.iter().copied().find(is_test)) {
                match self.check(info, chain) {
                    Ok(()) => {
                        chains.push(chain);
                        break;
                    }
                    Err(fail) => refusal = Some(fail),
                }
            }
        }
        match refusal {
            Some(fail) if chains.is_empty() => Err(fail),
            _ => Ok(chains),
        }
    }

    /// Like [`Self::default_chains`], for a key that was just created or imported.
    pub(super) fn of_new_key(&self, info: &KeyInfo, key: &PublicKey) -> Result<Vec<Chain>, Fail> {
        if self.policy.is_none() {
            return Err(Fail::new(Exit::Unavailable, "no policy is in force")
                .hint("after `quorate wallet add`, run `quorate wallet list`"));
        }
        self.default_chains(info, key)
    }

    /// Returns the chains of a key's wallets.
    fn served_by(&self, info: &KeyInfo) -> BTreeSet<Chain> {
        let wallets = self.policy.iter().flat_map(|document| document.wallets().values());
        wallets.filter(|wallet| *info.key_id == wallet.key_id).map(|wallet| wallet.chain).collect()
    }
}

fn is_opaque(chain: Chain) -> bool {
    !implementation(chain.family()).decodes_effects()
}
