//! Wallets that a threshold of nodes confirm. Their addresses do not depend on the coordinator.
//!
//! The nodes sign the hash of the policy in force for a fresh challenge. That policy gives a
//! wallet's chain, key id, path and deposit range, and the nodes' confirmations bind the key id to
//! a public key. The same reports say which shares have a backup.

use std::collections::BTreeMap;

use quorate_policy::{
    chain::Chain, child_range::ChildRange, cluster::MAX_NODES, document::PolicyHash,
};
use quorate_proto::{
    keys::DerivationPath,
    v1,
    verdict::{Assessment, BackupShortage, ReportedShares},
};
use toml::de::{DeTable, DeValue};

use crate::{
    admin::Wallet,
    connect::{BoxedCall, Client},
    error::{Error, Fix, Retry},
    keys::confirmed_by,
    requests::with_retries,
};

/// A wallet with the range of its deposit addresses, if it has any.
#[derive(Clone, Debug)]
pub(crate) struct ConfirmedWallet {
    pub(crate) wallet: Wallet,
    pub(crate) range: Option<ChildRange>,
    /// The highest watched deposit index that the coordinator last reported.
    pub(crate) last_watched: Option<u32>,
    backup_shortage: Option<BackupShortage>,
}

impl ConfirmedWallet {
    /// Fails if funds at the wallet's addresses could be lost with the nodes.
    pub(crate) fn require_backups(&self) -> Result<(), Error> {
        let Some(BackupShortage { backed_up, needed }) = self.backup_shortage else {
            return Ok(());
        };
        let message = format!(
            "only {backed_up} of the {needed} shares that rebuild the key of wallet {} have a backup, so its funds could be lost; run `quorate status`, which says what each node's backup lacks",
            self.wallet.id
        );
        Err(Retry::Unavailable { message }.into())
    }
}

/// The keys of a policy's `[[wallet]]` table on which addresses depend.
#[derive(Debug)]
struct PolicyWallet {
    chain: String,
    key_id: Vec<u8>,
    path: DerivationPath,
    range: Option<ChildRange>,
}

impl Client {
    /// Returns the wallets of the active policy, as a threshold of nodes confirm them.
    ///
    /// # Errors
    /// [`Error::Retry`] if too few nodes confirm the policy or a key, [`Error::Stop`] if the
    /// coordinator contradicts them.
    pub async fn wallets(&self) -> Result<Vec<Wallet>, Error> {
        let confirmed = with_retries(|| self.confirm_wallets(None)).await?;
        Ok(confirmed.into_iter().map(|confirmed| confirmed.wallet).collect())
    }

    /// Returns one wallet, as a threshold of nodes confirm it. For a [selector](crate::deposit) such
    /// as `deposits/7`, the result has that id, and the path, key and address of the deposit address.
    ///
    /// # Errors
    /// [`Fix::Unknown`] when the active policy has no such wallet, [`Fix::Malformed`] without the
    /// feature of its chain, or for a deposit address beyond the range that the watcher follows;
    /// [`Error::Retry`] for a deposit address on a main network whose key lacks backups; otherwise as
    /// [`wallets`](Self::wallets).
    pub async fn wallet(&self, id: &str) -> Result<Wallet, Error> {
        let wallet = self.confirmed_wallet(id).await?;
        // Backends build payments from the main address, which missing backups must not stop.
        let Some((main_id, _)) = id.split_once('/') else { return Ok(wallet) };

        // Backups may have been made since the wallet was cached.
        if self.cached_confirmation(main_id).is_some_and(|cached| cached.backup_shortage.is_some())
        {
            self.confirm_wallet(main_id).await?.require_backups()?;
        }
        self.require_watched(id).await?;
        Ok(wallet)
    }

    /// Like [`wallet`](Self::wallet), but also beyond the watched range and without backups, so that
    /// funds can always be spent. Never hand out its address for deposits.
    ///
    /// # Errors
    /// As [`wallet`](Self::wallet).
    #[doc(hidden)]
    pub async fn confirmed_wallet(&self, id: &str) -> Result<Wallet, Error> {
        if id.contains('/') {
            return self.confirmed_child(id).await;
        }
        match self.cached_confirmation(id) {
            Some(confirmed) => Ok(confirmed.wallet),
            None => Ok(self.confirm_wallet(id).await?.wallet),
        }
    }

    pub(crate) fn cached_confirmation(&self, id: &str) -> Option<ConfirmedWallet> {
        self.confirmed_wallets.lock().ok()?.get(id).cloned()
    }

    /// Asks the nodes about a wallet, and caches the result once its key is active.
    pub(crate) async fn confirm_wallet(&self, id: &str) -> Result<ConfirmedWallet, Error> {
        let confirmed = with_retries(|| self.confirm_wallets(Some(id))).await?.pop();
        let confirmed = confirmed.ok_or_else(|| unknown_wallet(id))?;
        confirmed.wallet.check_feature()?;

        if confirmed.wallet.key.is_some()
            && let Ok(mut cache) = self.confirmed_wallets.lock()
        {
            cache.insert(id.to_owned(), confirmed.clone());
        }
        Ok(confirmed)
    }

    /// Confirms the wallet with the id `only`, or else all wallets.
    fn confirm_wallets<'a>(&'a self, only: Option<&'a str>) -> BoxedCall<'a, Vec<ConfirmedWallet>> {
        Box::pin(async move {
            let mut reported = self.call_wallets().await?;
            reported.retain(|info| only.is_none_or(|id| info.id == id));
            if reported.is_empty() {
                return Ok(Vec::new());
            }

            let (policy, shares) = self.confirm_policy().await?;
            let mut in_policy = read_wallets(&policy)?;
            let mut confirmed = Vec::new();
            for info in reported {
                // The policy may have lost the wallet since it was listed.
                if let Some(expected) = in_policy.remove(&info.id) {
                    let checked = self.check_wallet(info, expected)?;
                    let backup_shortage = backup_shortage(&checked.wallet, &shares);
                    confirmed.push(ConfirmedWallet { backup_shortage, ..checked });
                }
            }
            Ok(confirmed)
        })
    }

    /// Returns each wallet of a [confirmed policy](Self::confirmed_policy) by its id, or the reason
    /// why the nodes do not confirm it. A service can then go on with the others.
    ///
    /// # Errors
    /// As [`wallets`](Self::wallets), for the coordinator's whole answer.
    #[doc(hidden)]
    pub async fn wallets_of(
        &self,
        policy: &[u8],
    ) -> Result<BTreeMap<String, Result<Wallet, Error>>, Error> {
        let reported = self.call_wallets().await?.into_iter();
        let mut reported: BTreeMap<_, _> = reported.map(|info| (info.id.clone(), info)).collect();

        let mut wallets = BTreeMap::new();
        for (id, expected) in read_wallets(policy)? {
            let info = reported.remove(&id).ok_or_else(|| unknown_wallet(&id));
            let checked = info.and_then(|info| self.check_wallet(info, expected));
            wallets.insert(id, checked.map(|confirmed| confirmed.wallet));
        }
        Ok(wallets)
    }

    /// Returns the text of the policy that a threshold of nodes have in force.
    ///
    /// # Errors
    /// [`Error::Retry`] if too few nodes confirm the coordinator's policy.
    #[doc(hidden)]
    pub async fn confirmed_policy(&self) -> Result<Vec<u8>, Error> {
        let (policy, _) = self.confirm_policy().await?;
        Ok(policy)
    }

    /// Returns the confirmed policy, and the shares that the nodes report with it.
    async fn confirm_policy(&self) -> Result<(Vec<u8>, ReportedShares), Error> {
        let document = self.policy(0).await?.document;
        let challenge = random_challenge()?;
        let evidence = self.fitness_evidence(&challenge).await?;

        let hash = PolicyHash::of(&document);
        let reports = Assessment::new(self.cluster(), None, &challenge, &evidence).reports;
        let count = reports.iter().filter(|it| it.policy_hash[..] == hash.as_bytes()[..]).count();
        self.require_threshold(count, "the policy")?;
        Ok((document.to_vec(), ReportedShares::new(&reports, self.cluster().threshold, None)))
    }

    /// Checks the coordinator's report on a wallet against the policy and the key's confirmations.
    fn check_wallet(
        &self,
        info: v1::WalletInfo,
        expected: PolicyWallet,
    ) -> Result<ConfirmedWallet, Error> {
        let confirmations = confirmed_by(self.cluster(), &key_info(&info)).len();
        let wallet = Wallet::try_from(info)?;

        // A build derives no address on a chain that it lacks, and cannot normalise its name.
        let is_same_chain = Chain::parse(&wallet.chain)
            .ok()
            .is_none_or(|chain| Chain::parse(&expected.chain).is_ok_and(|own| own == chain));
        let is_same_path = wallet.key.is_none() || wallet.path == expected.path;
        if !(is_same_chain && is_same_path && wallet.key_id[..] == expected.key_id[..]) {
            return Err(Error::wrong_answer(format_args!(
                "wallet {} has another chain, key or path in the policy that the nodes confirm",
                wallet.id
            )));
        }
        if wallet.key.is_some() {
            self.require_threshold(confirmations, &format!("the key of wallet {}", wallet.id))?;
        }
        Ok(ConfirmedWallet {
            wallet,
            range: expected.range,
            last_watched: None,
            backup_shortage: None,
        })
    }

    /// A threshold of nodes includes an honest one.
    fn require_threshold(&self, count: usize, subject: &str) -> Result<(), Error> {
        let threshold = self.cluster().threshold;
        if count >= usize::from(threshold) {
            return Ok(());
        }
        let message = format!(
            "only {count} of the {threshold} required nodes confirm {subject}, so it is not used; check with `quorate status` that the nodes are connected, the coordinator is upgraded and the cluster file is current"
        );
        Err(Retry::Unavailable { message }.into())
    }
}

/// Returns a challenge for the nodes' statements, so that no earlier statement verifies.
pub(crate) fn random_challenge() -> Result<[u8; 32], Error> {
    let mut challenge = [0; 32];
    getrandom::fill(&mut challenge)
        .map_err(|error| Retry::Unavailable { message: format!("no random numbers: {error}") })?;
    Ok(challenge)
}

/// Returns the shortage of a wallet's backups. A wallet without a key, or on a chain that this build
/// lacks, has no address to fund.
fn backup_shortage(wallet: &Wallet, shares: &ReportedShares) -> Option<BackupShortage> {
    let key_threshold = wallet.key.as_ref()?.package().params().threshold();
    shares.backup_shortage(&wallet.key_id, key_threshold, Chain::parse(&wallet.chain).ok()?)
}

pub(crate) fn unknown_wallet(id: &str) -> Error {
    Fix::Unknown { message: format!("the active policy has no wallet {id}") }.into()
}

/// Converts a wallet's key and confirmations into the input of [`confirmed_by`].
fn key_info(wallet: &v1::WalletInfo) -> v1::KeyInfo {
    let holder = |confirmation: &v1::Confirmation| v1::KeyHolder {
        node: confirmation.node,
        state: Some(v1::KeyState {
            confirmation: confirmation.signature.clone(),
            ..Default::default()
        }),
        ..Default::default()
    };
    v1::KeyInfo {
        name: wallet.key_name.clone(),
        public_package: wallet.public_package.clone(),
        holders: wallet.confirmations.iter().take(MAX_NODES).map(holder).collect(),
        ..Default::default()
    }
}

/// Reads only the wallets of a policy. The full parser refuses a policy with a newer schema, or
/// with a chain or a kind of credential that this build lacks.
fn read_wallets(document: &[u8]) -> Result<BTreeMap<String, PolicyWallet>, Error> {
    let unreadable = || Error::wrong_answer("a policy whose wallets this client cannot read");
    let text = str::from_utf8(document).map_err(|_| unreadable())?;
    let root = DeTable::parse(text).map_err(|_| unreadable())?.into_inner();
    let tables = root.get("wallet").and_then(|wallets| wallets.get_ref().as_array());
    let tables = tables.into_iter().flatten();
    tables.map(|table| read_wallet(table.get_ref()).ok_or_else(unreadable)).collect()
}

fn read_wallet(table: &DeValue<'_>) -> Option<(String, PolicyWallet)> {
    let text = |key: &str| table.get(key)?.get_ref().as_str();
    let wallet = PolicyWallet {
        chain: text("chain")?.to_owned(),
        key_id: hex::decode(text("key_id")?).ok()?,
        path: text("path").unwrap_or("m").parse().ok()?,
        range: text("children").map(ChildRange::parse).transpose().ok()?,
    };
    Some((text("id")?.to_owned(), wallet))
}

#[cfg(test)]
mod tests;
