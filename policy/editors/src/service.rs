//! Adds relayers, observers, watchers and sweepers, and the rules that they need.
//!
//! No service can pay anybody: a relayer, an observer and a watcher are not initiators, a top-up
//! machine reaches only deposit addresses, and a sweeper only main addresses and vaults. The wallet's own
//! limits bound their fees. Whatever the policy already has is kept, so repeating the edit extends a
//! service to new wallets and tokens.

mod relayer;
pub(crate) mod rules;
pub(crate) mod sweeper;

use std::collections::BTreeMap;

use quorate_policy::{
    chain::Chain,
    document::{Document, Wallet, relayer::observer_key},
    id::{ClusterId, MachineId, WalletId},
};

use crate::{Draft, EditError, grants, render::NewTable};

/// The job of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Builds and broadcasts transfers.
    Relayer,
    /// Confirms that a signed transfer is unpaid.
    Observer,
    /// Reports unsigned outflows, as a guardian.
    Watcher,
    /// Moves funds to a wallet's main address and to its vault.
    Sweeper,
}

/// A name and a key for the policy.
#[derive(Clone, Debug)]
pub struct NamedKey {
    /// The name.
    pub id: MachineId,
    /// The Ed25519 public key.
    pub key: [u8; 32],
}

/// A service, as its host describes it in a policy fragment.
#[derive(Clone, Debug)]
pub struct Service {
    /// Names the fragment in messages.
    pub origin: String,
    /// The cluster that it was set up for.
    pub cluster_id: ClusterId,
    /// Its job.
    pub role: Role,
    /// Its own name and key.
    pub identity: NamedKey,
    /// The chains for which a relayer or an observer has endpoints.
    pub chains: Vec<Chain>,
    /// The machine with which a relayer sends gas.
    pub top_up: Option<NamedKey>,
}

/// Services to add or to extend.
#[derive(Clone, Debug, Default)]
pub struct NewServices {
    /// The services, which are added in this order.
    pub services: Vec<Service>,
    /// The wallets to serve. Without any, all that need the service are served.
    pub wallets: Vec<WalletId>,
    /// Top-ups and sweeps stop while their wallet has made this many transactions in 24 hours.
    pub daily_count: Option<u32>,
    /// With an observer: the number of observers who together end a round; by default a majority,
    /// and never fewer than before.
    pub observers: Option<u32>,
    /// The main addresses of the wallets to sweep, derived from keys that the nodes confirm.
    pub main_addresses: BTreeMap<WalletId, String>,
}

impl NewServices {
    /// Returns the draft with the services.
    ///
    /// # Errors
    /// A service could pay, has no work, or has another key in the policy.
    /// [`MissingMainAddress`](crate::ErrorKind::MissingMainAddress) names a wallet to look up.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        for wallet in &self.wallets {
            draft.wallet(wallet)?;
        }

        let mut edited = draft.clone();
        for service in &self.services {
            edited = self.add(&edited, service)?;
        }

        // Last, so that it counts all observers and finds all relayers, in any order of the services.
        let mut edited = relayer::require_observers(&draft.document, &edited, self)?;
        for service in &self.services {
            relayer::note_missing_observers(&mut edited, &service.identity.id);
        }
        Ok(edited)
    }

    fn add(&self, draft: &Draft, service: &Service) -> Result<Draft, EditError> {
        let Service { origin, cluster_id, identity, .. } = service;
        let expected = draft.document.cluster_id();
        if cluster_id != expected {
            let message = format!("{origin} is for cluster {cluster_id}, not for {expected}");
            return Err(EditError::invalid(message).hint("check the file and the selected profile"));
        }

        let id = identity.id.as_str();
        match service.role {
            Role::Relayer => relayer::add(&remove_backend_entry(draft, identity)?, service, self),
            Role::Observer => {
                let draft = remove_backend_entry(draft, identity)?;
                let known = observer_key(&draft.document, id);
                identity.add_unless_known(&draft, known, "observer", identity.table())
            }
            Role::Watcher => {
                let draft = remove_backend_entry(draft, identity)?;
                let known = draft.document.guardian(id).map(|guardian| guardian.key);
                identity.add_unless_known(&draft, known, "guardian", identity.table())
            }
            Role::Sweeper => sweeper::add(draft, identity, self),
        }
    }

    /// Returns the chosen wallets, or else all.
    fn selected<'d>(&self, document: &'d Document) -> impl Iterator<Item = &'d Wallet> {
        let wallets = document.wallets().values();
        wallets.filter(|wallet| self.wallets.is_empty() || self.wallets.contains(&wallet.id))
    }
}

/// Lets a relayer of the founding file serve a new wallet of the first policy.
///
/// # Errors
/// The policy has the relayer's name with another key.
pub fn add_founding_relayer(
    draft: &Draft,
    relayer: &Service,
    wallet: &WalletId,
) -> Result<Draft, EditError> {
    let choices = NewServices { wallets: vec![wallet.clone()], ..NewServices::default() };
    let mut edited = relayer::add(draft, relayer, &choices)?;
    relayer::note_missing_observers(&mut edited, &relayer.identity.id);
    Ok(edited)
}

/// Removes the machine that `setup assemble` drafts for a service that must not pay, whose plain
/// request is a backend's.
fn remove_backend_entry(draft: &Draft, service: &NamedKey) -> Result<Draft, EditError> {
    let id = &service.id;
    if draft.document.machines().get(id).is_none_or(|machine| machine.key != service.key) {
        return Ok(draft.clone());
    }
    if grants::makes_payments(&draft.document, id) {
        let message =
            format!("the policy lets {id} pay, which a relayer, observer or watcher must not");
        return Err(EditError::conflict(message)
            .hint("remove it from the initiators of all rules, then run this again"));
    }
    draft.edit(|editor| editor.remove(editor.root().key("machine"), id.as_str()))
}

impl NamedKey {
    fn table(&self) -> NewTable {
        NewTable::of("id", &self.id).with_string("key", hex::encode(self.key))
    }

    /// Returns whether the policy has this entry, given the key that it has under this name.
    fn is_listed(&self, known: Option<[u8; 32]>) -> Result<bool, EditError> {
        match known {
            None => Ok(false),
            Some(key) if key == self.key => Ok(true),
            Some(_) => {
                let message = format!("the policy has {} with another key", self.id);
                Err(EditError::conflict(message).hint(
                    "set the service up with another --name, or replace its key with `quorate policy edit`",
                ))
            }
        }
    }

    fn add_unless_known(
        &self,
        draft: &Draft,
        known: Option<[u8; 32]>,
        array: &str,
        table: NewTable,
    ) -> Result<Draft, EditError> {
        if self.is_listed(known)? { Ok(draft.clone()) } else { draft.append(array, &[table]) }
    }

    fn add_as_machine(&self, draft: &Draft, table: NewTable) -> Result<Draft, EditError> {
        let known = draft.document.machines().get(&self.id).map(|machine| machine.key);
        self.add_unless_known(draft, known, "machine", table)
    }
}
