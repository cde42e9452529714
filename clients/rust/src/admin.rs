//! Calls for operators and governors: wallets, cluster state, policies and freezes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use quorate_policy::{
    chain::{Chain, Family, opaque_payload},
    document::address_book::record::RecordKind,
    message,
    records::{
        GovernanceAttestation, GovernanceRecord, MAX_ENTRIES, RecordId,
        pages::{AttestationSet, export_cursor},
    },
    statement::SignedStatement,
    transaction::{self, Scheme, Transaction, WalletKeys},
};
use quorate_proto::{keys::DerivationPath, v1};

use crate::{
    confirmation::unknown_wallet,
    connect::Client,
    error::{Error, Fix},
    keys::PublicKey,
    stops::{deliver_freeze, deliver_suspension},
};

/// The families whose feature of this crate is off, each with that feature. Other families need
/// nothing from this crate.
const DISABLED_FAMILIES: &[(Family, &str)] = &[
    #[cfg(not(feature = "bitcoin"))]
    (Family::Bitcoin, "bitcoin"),
    #[cfg(not(feature = "ethereum"))]
    (Family::Ethereum, "ethereum"),
];

/// A wallet of the active policy, with the key that the cluster has for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wallet {
    /// Its id in the policy.
    pub id: String,
    /// Its chain, for example `solana:devnet`.
    pub chain: String,
    /// Its key.
    pub key_id: [u8; 32],
    /// `ecdsa`, `bip340` or `ed25519`.
    pub scheme: String,
    /// The wallet's derivation path below the key that the nodes share.
    pub path: DerivationPath,
    /// The key that the nodes share; `None` until it is active.
    pub key: Option<PublicKey>,
    /// The public key at the path: 32 bytes for Ed25519, 33 for secp256k1; empty as long as the key
    /// is not active.
    pub public_key: Vec<u8>,
    /// The address, derived locally; empty if the chain's feature is off.
    pub address: String,
    /// Whether enough nodes are connected to sign with it.
    pub ready: bool,
}

impl Wallet {
    /// Returns the feature of this crate that its chain needs, if that is off.
    pub(crate) fn missing_feature(&self) -> Option<&'static str> {
        let family = Chain::parse(&self.chain).ok()?.family();
        DISABLED_FAMILIES.iter().find(|(it, _)| *it == family).map(|(_, feature)| *feature)
    }

    /// Refuses a wallet whose chain needs a feature that is off.
    pub(crate) fn check_feature(&self) -> Result<(), Error> {
        let Some(feature) = self.missing_feature() else {
            return Ok(());
        };
        let message = format!("wallet {} needs the feature `{feature}` of quorate-client", self.id);
        Err(Fix::Malformed { message }.into())
    }

    /// The public key, if it is an Ed25519 key.
    #[must_use]
    pub fn ed25519(&self) -> Option<[u8; 32]> {
        if self.scheme == "ed25519" {
            <[u8; 32]>::try_from(&self.public_key[..]).ok()
        } else {
            None
        }
    }
}

impl WalletKeys for Wallet {
    fn scheme(&self) -> Option<Scheme> {
        Scheme::parse(&self.scheme)
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        if path == self.path.indices() {
            return (!self.public_key.is_empty()).then(|| self.public_key.clone());
        }
        let path = DerivationPath::new(path).ok()?;
        let child = self.key.as_ref()?.child(&path).ok()?;
        Some(child.public_key().to_vec())
    }
}

impl Wallet {
    /// Decodes an unsigned transaction of this wallet, as every node will.
    ///
    /// # Errors
    /// [`Fix::Malformed`] with the decoder's reason.
    pub fn decode(&self, raw_tx: &[u8]) -> Result<Transaction, Error> {
        let refuse = |why: &dyn fmt::Display| Fix::Malformed {
            message: format!("wallet {} cannot sign this transaction: {why}", self.id),
        };
        let chain = Chain::parse(&self.chain).map_err(|e| refuse(&e))?;
        let path = self.path.indices();
        Ok(transaction::decode(chain, raw_tx, self, path).map_err(|cause| refuse(&cause))?)
    }

    /// Encodes a text as a message for this wallet, for [`Order::raw_tx`](crate::Order::raw_tx). A
    /// signed text moves nothing; it can prove ownership of the address, for example.
    ///
    /// # Errors
    /// [`Fix::Malformed`] if the wallet's chain is unknown.
    pub fn message(&self, text: &str) -> Result<Vec<u8>, Error> {
        let chain = Chain::parse(&self.chain)
            .map_err(|e| Fix::Malformed { message: format!("wallet {}: {e}", self.id) })?;
        Ok(message::from_text(chain.family(), text))
    }

    /// Encodes any bytes as a message for an opaque wallet, for
    /// [`Order::raw_tx`](crate::Order::raw_tx). Nodes do not decode them, and
    /// [`Released::signed_tx`](crate::Released::signed_tx) is their signature of 64 bytes.
    ///
    /// # Errors
    /// [`Fix::Malformed`] if this is no opaque wallet, or the feature `opaque` is off.
    pub fn opaque_message(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let chain = Chain::parse(&self.chain)
            .map_err(|e| Fix::Malformed { message: format!("wallet {}: {e}", self.id) })?;
        opaque_payload(chain.family(), message).ok_or_else(|| {
            let message = format!(
                "wallet {} signs only what nodes decode for {chain}; use an opaque wallet",
                self.id
            );
            Fix::Malformed { message }.into()
        })
    }

    /// Verifies every signature and builds the signed transaction.
    pub(crate) fn assemble(
        &self,
        raw_tx: &[u8],
        signatures: &[Vec<u8>],
    ) -> Result<Vec<u8>, String> {
        let chain = Chain::parse(&self.chain).map_err(|e| e.to_string())?;
        let path = self.path.indices();
        let decoded = transaction::decode(chain, raw_tx, self, path).map_err(|e| e.to_string())?;
        for (index, (task, signature)) in decoded.tasks.iter().zip(signatures).enumerate() {
            if !task.is_signed_by(self, signature) {
                return Err(format!("signature {index} does not verify"));
            }
        }
        transaction::assemble(chain, raw_tx, self, path, signatures).map_err(|e| e.to_string())
    }
}

impl TryFrom<v1::WalletInfo> for Wallet {
    type Error = Error;

    fn try_from(wire: v1::WalletInfo) -> Result<Self, Error> {
        let key_id = <[u8; 32]>::try_from(&wire.key_id[..])
            .map_err(|_| Error::wrong_answer("a key id that is not 32 bytes"))?;
        let path = DerivationPath::new(wire.path)
            .map_err(|e| Error::wrong_answer(format_args!("wallet {}: {e}", wire.id)))?;
        let mut wallet = Self {
            id: wire.id,
            chain: wire.chain,
            key_id,
            scheme: wire.scheme,
            path,
            key: None,
            public_key: Vec::new(),
            address: String::new(),
            ready: wire.ready,
        };
        if !wire.public_package.is_empty() {
            wallet.set_key(&wire.public_package, &wire.public_key, &wire.address)?;
        }
        Ok(wallet)
    }
}

impl Wallet {
    /// Derives the wallet's key from its public package, and checks the service's other claims
    /// against it.
    fn set_key(&mut self, package: &[u8], root: &[u8], address: &str) -> Result<(), Error> {
        let wrong = |what: &str| Error::wrong_answer(format_args!("wallet {}: {what}", self.id));
        let key = PublicKey::decode(package).map_err(|e| wrong(&e.to_string()))?;
        if key.id() != self.key_id || key.scheme() != self.scheme || key.bytes() != root {
            return Err(wrong("its public key package is of another key"));
        }
        let child = key.child(&self.path).map_err(|e| wrong(&e.to_string()))?;
        // If the policy names a chain that does not use the key's scheme, both sides have an empty
        // address. An address that this build cannot derive is not passed on.
        let is_supported = Chain::parse(&self.chain).is_ok() && self.missing_feature().is_none();
        let own = is_supported.then(|| child.address(&self.chain).unwrap_or_default());
        if let Some(own) = &own
            && own != address
        {
            return Err(wrong(&format!(
                "its address is {own} when derived here, and the service says {address}"
            )));
        }
        self.public_key = child.public_key().to_vec();
        self.address = own.unwrap_or_default();
        self.key = Some(key);
        Ok(())
    }
}

impl Client {
    /// Returns the coordinator's report on the wallets. Never pay to an address from it.
    ///
    /// # Errors
    /// [`Error::Retry`] when the service is not there, [`Error::Stop`] when its answer makes no
    /// sense.
    #[doc(hidden)]
    pub async fn reported_wallets(&self) -> Result<Vec<Wallet>, Error> {
        if let Some(saved) = self.saved() {
            return saved.wallets.iter().cloned().map(Wallet::try_from).collect();
        }
        self.call_wallets().await?.into_iter().map(Wallet::try_from).collect()
    }

    /// Like [`wallet`](Self::wallet), but asks no node. That is enough to sign, because the nodes
    /// refuse a request with another key. Never pay to its address.
    ///
    /// # Errors
    /// As [`wallet`](Self::wallet).
    #[doc(hidden)]
    pub async fn reported_wallet(&self, id: &str) -> Result<Wallet, Error> {
        if id.contains('/') { self.reported_child(id).await } else { self.main_wallet(id).await }
    }

    pub(crate) async fn main_wallet(&self, id: &str) -> Result<Wallet, Error> {
        if let Some(confirmed) = self.cached_confirmation(id) {
            return Ok(confirmed.wallet);
        }
        if let Some(known) = self.known_wallet(id) {
            return Ok(known);
        }
        let wallets = self.reported_wallets().await?;
        let found = wallets.into_iter().find(|w| w.id == id).ok_or_else(|| unknown_wallet(id))?;
        found.check_feature()?;
        self.remember_wallet(&found);
        Ok(found)
    }

    /// Returns the coordinator's report on itself and its nodes.
    ///
    /// # Errors
    /// [`Error::Retry`] when the service is not there.
    pub async fn cluster_info(&self) -> Result<v1::ClusterInfo, Error> {
        if let Some(saved) = self.saved() {
            return Ok(saved.cluster_info());
        }
        self.call(|mut api| async move { api.get_cluster(v1::ClusterQuery {}).await }).await
    }

    /// A policy document by version; zero for the active one.
    ///
    /// # Errors
    /// [`Fix::Unknown`] when there is none.
    pub async fn policy(&self, version: u64) -> Result<v1::PolicyInfo, Error> {
        if let Some(saved) = self.saved() {
            return saved.policy_info(version);
        }
        self.call_policy(v1::PolicyQuery { version }).await
    }

    /// Stops all signing: one authorised person is enough.
    ///
    /// # Errors
    /// [`Fix::NotAuthorised`] when the statement is not by somebody who may freeze;
    /// [`Fix::Conflict`] when the freeze has ended; [`Error::Retry`] when a threshold of nodes have
    /// not signed that it is in force. It may then be in force all the same; to be sure, deliver it on
    /// the nodes' hosts with `quorate node order`.
    pub async fn freeze(&self, statement: &SignedStatement) -> Result<v1::FreezeState, Error> {
        Ok(deliver_freeze(self, statement).await?.state)
    }

    /// Resumes signing, given the statements of the policy's unfreeze quorum.
    ///
    /// # Errors
    /// [`Error::Ask`] when the quorum is not complete.
    pub async fn unfreeze(&self, statements: &[SignedStatement]) -> Result<v1::FreezeState, Error> {
        let order = v1::OrderRequest { statements: encode(statements) };
        self.call(|mut api| async move { api.unfreeze(order).await }).await
    }

    /// Suspends a credential: one person who may freeze is enough. Its approvals stop counting, but
    /// a waiting loosening or unfreeze that it signed goes on waiting. Returns all suspended
    /// credentials.
    ///
    /// # Errors
    /// As [`Self::freeze`].
    pub async fn suspend(&self, statement: &SignedStatement) -> Result<v1::SuspendedList, Error> {
        Ok(deliver_suspension(self, statement).await?.state)
    }

    /// Exports all governance records with the nodes' attestations. Store them with the backups.
    ///
    /// # Errors
    /// [`Error::Retry`] when the service is not there.
    pub async fn records(&self) -> Result<v1::Records, Error> {
        let (mut records, mut pages) = (Vec::new(), AttestationSet::default());
        // The last addition and the last removal stand for all earlier ones.
        let (mut history, mut last) = (Vec::<RecordId>::new(), BTreeMap::new());
        let mut received = BTreeSet::new();

        loop {
            // A cursor stands for the older part of a long history.
            let (older, recent) = history.split_at(history.len().saturating_sub(MAX_ENTRIES));
            let cursor = older.last().map(export_cursor);
            let have = recent.iter().chain(&cursor).chain(last.values());
            let query =
                v1::RecordsQuery { have: have.map(|id| id.as_bytes().to_vec().into()).collect() };
            let more = self
                .call_operator(|mut api| async move { api.export_records(query).await })
                .await?;

            if more.records.is_empty() {
                let mut attestations = more.testimonies;
                attestations.extend(pages.iter().map(|page| page.encode().into()));
                // Records accepted during the export arrive last. Removals must precede additions.
                records.sort_by_key(|record: &v1::Record| RecordKind::of(&record.document));
                return Ok(v1::Records { records, testimonies: attestations });
            }

            let attestations =
                more.testimonies.iter().filter_map(|it| GovernanceAttestation::decode(it).ok());
            pages.extend(attestations.filter(GovernanceAttestation::is_page));
            for sent in more.records {
                let record =
                    GovernanceRecord::try_from(&sent).map_err(|it| Error::from_failure(&it))?;
                let id = record.id();
                if !received.insert(id) {
                    return Err(Error::wrong_answer("the export repeats a record; export again"));
                }
                match record.address_kind() {
                    Some(kind) => last.extend([(kind, id)]),
                    None => history.push(id),
                }
                records.push(sent);
            }
        }
    }

    /// Imports exported records into the coordinator and its nodes, page by page. Returns the
    /// policy in force afterwards.
    ///
    /// Pages go oldest first. After an error the cluster may follow an older policy and lack later
    /// freezes, so import again: that is safe.
    ///
    /// # Errors
    /// [`Error::Ask`] when no policy follows from them: too few nodes testify to it.
    pub async fn import_records(&self, records: v1::Records) -> Result<v1::PolicyInfo, Error> {
        let pages = quorate_proto::limits::record_pages(&records);
        // A record may depend on one in a later page, because clocks differ. The second pass
        // accepts it.
        let passes = if pages.len() > 1 { 2 } else { 1 };
        let mut answer = Err(Error::wrong_answer("no records were sent"));
        for page in core::iter::repeat_n(pages, passes).flatten() {
            answer =
                self.call_operator(|mut api| async move { api.import_records(page).await }).await;
            if !matches!(answer, Ok(_) | Err(Error::Ask(_))) {
                break;
            }
        }
        answer
    }

    /// Installs a signed policy on the coordinator and every node.
    ///
    /// # Errors
    /// [`Fix::Denied`] or [`Error::Ask`] when the signatures do not suffice.
    pub async fn install_policy(
        &self,
        document: &[u8],
        statements: &[SignedStatement],
    ) -> Result<v1::PolicyInfo, Error> {
        let policy = install(document, statements);
        self.call_operator(|mut api| async move { api.install_policy(policy).await }).await
    }

    /// Reports the effect of installing a policy, without installing it.
    ///
    /// # Errors
    /// As [`install_policy`](Self::install_policy).
    pub async fn propose_policy(
        &self,
        document: &[u8],
        statements: &[SignedStatement],
    ) -> Result<v1::PolicyInfo, Error> {
        let policy = install(document, statements);
        self.call_operator(|mut api| async move { api.propose_policy(policy).await }).await
    }
}

/// Builds the request that installs or proposes a policy.
fn install(document: &[u8], statements: &[SignedStatement]) -> v1::InstallPolicy {
    v1::InstallPolicy { document: document.to_vec().into(), signatures: encode(statements) }
}

pub(crate) fn encode<B: From<Vec<u8>>>(statements: &[SignedStatement]) -> Vec<B> {
    statements.iter().map(|s| s.encode().into()).collect()
}
