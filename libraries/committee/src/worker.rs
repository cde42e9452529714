//! Runs approved requests on the core's `Party`. Every call here blocks its thread.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use quorate_core::Transport as _;
use quorate_core::id::{Epoch, NodeId};
use quorate_core::identity::IdentityKey;
use quorate_core::party::channel::StoredSigner;
use quorate_core::party::{Party, PartyError, ReshareSpec, StoredKey};
use quorate_core::session::{Outbound, Recipient};

use crate::import::{self, GENERATED_FRAME, IMPORTED_FRAME, OriginCheck};
use crate::key_state::{self, KeyState};
use crate::limits::{MAX_HELD_SHARES, THRESHOLD, Timeouts, millis};
use crate::message::Proposal;
use crate::node::Node;
use crate::refresh_limit::HistoryCheckpoint;
use crate::signers::Signers;
use crate::store::HostStore;
use crate::transport::{Route, TurnTransport};
use crate::{Action, Error, ErrorKind, ExistingPublicKey, Members, lock};

type HostParty = Party<HostStore, TurnTransport>;

pub(crate) struct Worker {
    /// Changes no key. Each operation runs on a fork of it.
    pub(crate) party: HostParty,
    store: HostStore,
}

impl Worker {
    pub(crate) async fn open(
        identity: IdentityKey,
        store: HostStore,
        timeouts: Timeouts,
    ) -> Result<Self, PartyError> {
        let mut party = Party::open(identity, store.clone(), TurnTransport::new(None)).await?;
        party.start_counter().await?;
        Ok(Self { party: party.with_timeout_ms(millis(timeouts.work())), store })
    }

    /// Reads all keys and their shares, so that damage shows at once and signing needs no disk.
    pub(crate) async fn load_keys(
        &mut self,
        signers: &Signers,
    ) -> Result<BTreeMap<String, Arc<KeyState>>, PartyError> {
        let mut keys = BTreeMap::new();
        for name in self.party.key_names().await? {
            let stored = Arc::new(self.party.stored_key(&name).await?);
            if let Some(signer) = read_signer(&mut self.party, &stored).await? {
                signers.publish(&name, stored.outline().sharing, signer);
            }
            let key = KeyState::load(&mut self.store, &name, stored).await?;
            keys.insert(name, Arc::new(key));
        }
        Ok(keys)
    }

    /// Runs a proposal, and publishes the key's state even if it fails. No other call for the same
    /// key may run meanwhile.
    pub(crate) async fn run(&self, route: Route) -> Result<(), Error> {
        let blocked_before = self.party.blocked_peers();
        let proposal = route.proposal.clone();
        let name = proposal.request.key();
        let mut operation = KeyOperation {
            node: Arc::clone(&route.node),
            members: Arc::clone(&route.members),
            peers: route.peer_ids().map(|(_, id)| id).collect(),
            proposal: &proposal,
            name,
            store: self.store.clone(),
            party: self.party.fork(name, TurnTransport::new(Some(route))),
        };

        let result = operation.run().await;
        let published = operation.publish().await;
        let result = match result {
            // A shortage of descriptors may have prevented the record of a failed check.
            Err(error)
                if error.kind() == ErrorKind::Busy
                    && self.party.blocked_peers() != blocked_before =>
            {
                Err(ErrorKind::Store.with(error.message))
            }
            Err(error) if error.kind() == ErrorKind::Store => Err(error),
            result => published.map_err(Error::from_party).and(result),
        };

        if let (Err(error), Some(route)) = (&result, &operation.party.transport_mut().route) {
            route.cancel(error);
        }
        result
    }
}

/// Returns the key's signer, unless this host lacks the active share or knows of a conflict.
async fn read_signer(
    party: &mut HostParty,
    key: &Arc<StoredKey>,
) -> Result<Option<StoredSigner>, PartyError> {
    let outline = key.outline();
    if !outline.held.contains(&outline.sharing) {
        return Ok(None);
    }

    match party.stored_signer(Arc::clone(key)).await {
        Ok(signer) => Ok(Some(signer)),
        Err(
            error @ (PartyError::Store(_)
            | PartyError::CorruptRecord { .. }
            | PartyError::NoShare(_)),
        ) => Err(error),
        Err(error) => {
            tracing::debug!(%error, "the key has no signer");
            Ok(None)
        }
    }
}

/// One key's part of a turn.
struct KeyOperation<'a> {
    node: Arc<Node>,
    members: Arc<Members>,
    peers: Vec<NodeId>,
    proposal: &'a Proposal,
    name: &'a str,
    store: HostStore,
    party: HostParty,
}

impl KeyOperation<'_> {
    async fn run(&mut self) -> Result<(), Error> {
        // Another request may have changed the key since the approval.
        self.node.check(self.proposal)?;

        let name = self.name;
        match self.proposal.request.action() {
            Action::Sign(_) | Action::SignBatch(_) => {
                for peer in &self.peers {
                    self.party.sync_with(name, *peer).await.map_err(Error::from_party)?;
                }
                return Ok(());
            }
            Action::Generate(_) | Action::Import(_) if self.node.key(name).is_some() => {}
            Action::Generate(purpose) => {
                let generation =
                    self.party.generate(name, *purpose, &self.members.roster, THRESHOLD);
                generation.await.map_err(Error::from_party)?;
            }
            Action::Import(key) => self.import(key).await?,
            Action::Refresh => self.refresh().await?,
            Action::Replace => self.replace().await.map_err(Error::from_party)?,
        }

        // This also gives the certificate to a member that missed the end of an earlier attempt.
        let key_id = self.party.sync(name).await.map_err(Error::from_party)?.key_id();
        key_state::confirm(&mut self.store, name, key_id).await.map_err(Error::from_party)
    }

    /// Publishes the key. Its signer stays only if the store shows that it is current.
    async fn publish(&mut self) -> Result<(), PartyError> {
        let name = self.name;
        let signers = &self.node.signers;
        let stored = async {
            let key = Arc::new(self.party.stored_key(name).await?);
            let signer = read_signer(&mut self.party, &key).await?;
            Ok::<_, PartyError>((key, signer))
        };
        let stored = stored.await;
        let is_current =
            matches!(&stored, Ok((key, Some(_))) if signers.has(name, key.outline().sharing));
        if !is_current {
            signers.revoke(name).await;
        } else if !self.proposal.request.is_ceremony() {
            return Ok(());
        }

        let (key, signer) = match stored {
            Err(PartyError::UnknownKey(_)) => return Ok(()),
            stored => stored?,
        };
        let sharing = key.outline().sharing;
        let key = KeyState::load(&mut self.store, name, key).await?;
        lock(&self.node.keys).insert(name.to_owned(), Arc::new(key));
        if !is_current && let Some(signer) = signer {
            signers.publish(name, sharing, signer);
        }
        Ok(())
    }

    /// The proposer deals the key. [`Node::check`] has compared `key` with the expected one.
    async fn import(&mut self, key: &ExistingPublicKey) -> Result<(), Error> {
        let holder = self.proposal.request.proposer();
        let spec = key.migration(&self.members, holder)?;
        let mut secret = None;
        if holder == self.node.index {
            secret = self.node.imports.get(self.name).and_then(|import| import.secret());
        }

        import::mark(&mut self.store, self.name, key).await.map_err(Error::from_party)?;
        let migration = self.party.migrate(self.name, &spec, secret.as_deref());
        migration.await.map(drop).map_err(Error::from_party)
    }

    async fn refresh(&mut self) -> Result<(), Error> {
        // Members at the limit all stop here, so that none counts a failed ceremony.
        self.admit_refresh().await?;
        // The members agree on the epoch first, so that the proposer need not name one.
        let active = self.party.sync(self.name).await.map_err(Error::from_party)?;
        self.admit_refresh().await?;

        let refresh = self.party.refresh(self.name, next(active.epoch()));
        refresh.await.map(drop).map_err(Error::from_party)
    }

    async fn admit_refresh(&mut self) -> Result<(), Error> {
        let name = self.name;
        let key = self.party.stored_key(name).await.map_err(Error::from_party)?;
        let outline = key.outline();
        if outline.held.len() >= MAX_HELD_SHARES {
            return Err(ErrorKind::LimitReached.with(format!(
                "too many refreshes of key {name} were aborted; replace the member that aborts them"
            )));
        }

        let now = HistoryCheckpoint::new(&self.members, outline.chain_length, SystemTime::now());
        now.admit_refresh(&mut self.store, name, self.node.initial_refreshes).await
    }

    /// Reshares to this host's own members file. No message can name a roster or a threshold.
    async fn replace(&mut self) -> Result<(), PartyError> {
        let name = self.name;
        let roster = &self.members.roster;
        let transport = self.party.transport_mut();
        let key = self.node.key(name);
        if let Some(key) = &key {
            let origin = if key.is_imported { IMPORTED_FRAME } else { GENERATED_FRAME };
            let claim = Outbound { to: Recipient::Everyone, bytes: origin.into() };
            transport.send(claim).await.map_err(|error| PartyError::Transport(error.into()))?;
        }

        let (key_id, epoch, dealers) = match (key, self.proposal.active) {
            (Some(key), _) if key.has_members(&self.members) => return Ok(()),
            (Some(key), _) => {
                let outline = key.outline();
                (outline.key_id, outline.sharing.epoch, key.remaining(&self.members)?)
            }
            // A new member stores the key only after both dealers have agreed with this claim.
            (None, Some((key_id, epoch))) => {
                transport.origin = Some(OriginCheck::new(&self.store, name, key_id));
                let others = roster.members().filter(|it| it.index.get() != self.node.index);
                (key_id, epoch, others.map(|member| member.identity).collect())
            }
            (None, None) => return Err(PartyError::UnknownKey(name.to_owned())),
        };

        let after = |epoch| {
            ReshareSpec::new(key_id, next(epoch), dealers.clone(), roster.clone(), THRESHOLD)
        };
        match self.party.reshare(name, &after(epoch)?).await {
            // The epoch came from a dealer that had missed the end of a refresh.
            Err(PartyError::EpochMismatch { active, .. }) => {
                self.party.reshare(name, &after(active.epoch)?).await.map(drop)
            }
            result => result.map(drop),
        }
    }
}

const fn next(epoch: Epoch) -> Epoch {
    Epoch(epoch.0.saturating_add(1))
}
