//! The handshake before every operation.
//!
//! Each participant sends a hello with its operation, its active sharing and a fresh nonce. When
//! all hellos match, each derives the session from them and confirms it. A confirmation covers the
//! receiver's nonce, so a hello left over from an earlier call cannot start a session.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::active::ActiveKey;
use super::frame::{Frame, Hello};
use super::link::{Agreement, Event};
use super::records::KeyRecord;
use super::{Party, PartyError, RecordStore, ReshareSpec, known};
use crate::id::{Attempt, MAX_PARTIES, NodeId, SessionId};
use crate::identity::IdentityKey;
use crate::lineage::Sharing;
use crate::secret::hedge;
use crate::transcript::{self, Tag};
use crate::{Error, Misuse, Transport};

/// An operation that all participants must have called.
#[derive(Debug)]
pub(super) struct Operation<'a> {
    pub(super) name: &'a str,
    digest: [u8; 32],
    pub(super) participants: BTreeSet<NodeId>,
    deadline_ms: u64,
    /// For a reshare: its parameters, and the lowest attempt that this node may sign.
    pub(super) reshare: Option<(&'a ReshareSpec, Attempt)>,
    /// Operations with different counters have different sessions, even if the generator repeats.
    pub(super) counter: u128,
}

impl<'a> Operation<'a> {
    pub(super) fn new(
        name: &'a str,
        method: &str,
        arguments: &[u8],
        participants: impl IntoIterator<Item = NodeId>,
        deadline_ms: u64,
    ) -> Self {
        let participants: BTreeSet<NodeId> = participants.into_iter().collect();
        let hash = transcript::hash(Tag::PARTY_OPERATION).field(name);
        let hash = hash.field(method).field(arguments).list(&participants);
        Self { name, digest: hash.digest(), participants, deadline_ms, reshare: None, counter: 0 }
    }

    fn nonce(&self, fresh: &[u8; 32], identity: &IdentityKey) -> [u8; 32] {
        let context = [&self.digest[..], &self.counter.to_be_bytes()];
        *hedge::derive("party/hello", fresh, identity.dangerous_to_seed().as_slice(), &context)
            .expose_secret()
    }
}

impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Runs the handshake. Returns `None` if a peer's certificates changed `key`; the caller then
    /// plans its operation again.
    pub(super) async fn agree(
        &mut self,
        operation: &Operation<'_>,
        key: &mut Option<KeyRecord>,
    ) -> Result<Option<Agreement>, PartyError> {
        let sharing = key.as_ref().map(|key| key.lineage.sharing());
        self.handshake(operation, sharing, key).await
    }

    /// As [`Self::agree`], but reads the key's history only if a peer has another sharing.
    pub(super) async fn agree_active(
        &mut self,
        operation: &Operation<'_>,
        key: &mut Option<Arc<ActiveKey>>,
    ) -> Result<Option<Agreement>, PartyError> {
        let sharing = key.as_deref().map(ActiveKey::sharing);
        let agreement = self.handshake(operation, sharing, &mut None).await?;
        if agreement.is_none() {
            *key = self.records.active_key(operation.name).await?;
        }
        Ok(agreement)
    }

    /// `key` is read from the store when a history arrives, unless the caller has read it.
    async fn handshake(
        &mut self,
        operation: &Operation<'_>,
        sharing: Option<Sharing>,
        key: &mut Option<KeyRecord>,
    ) -> Result<Option<Agreement>, PartyError> {
        let mut peers = operation.participants.clone();
        if !peers.remove(&self.me) {
            return Err(Misuse::NotAMember.into());
        }

        let own = Hello {
            name: operation.name.to_owned(),
            operation: operation.digest,
            nonce: operation.nonce((self.entropy)().expose_secret(), &self.identity),
            previous: self.link.previous(),
            attempt: operation.reshare.map_or(Attempt(0), |(_, attempt)| attempt),
            sharing,
        };
        for peer in &peers {
            self.send_hello(*peer, &own).await?;
        }

        let mut proposed: Option<Agreement> = None;
        loop {
            self.answer_peers(Some(operation)).await?;
            proposed.take_if(|agreement| self.is_outdated(agreement));
            if proposed.is_none() {
                proposed = self.propose(&own, &peers).await?;
            }

            let unconfirmed = proposed.as_ref().map(|it| self.link.unconfirmed(it));
            if unconfirmed.as_ref().is_some_and(BTreeSet::is_empty)
                && let Some(agreement) = proposed
            {
                self.link.enter(&agreement);
                return Ok(Some(agreement));
            }

            if self.link.now_ms() >= operation.deadline_ms {
                return Err(match unconfirmed {
                    Some(missing) => Error::TimedOut { missing }.into(),
                    None => self.diagnose(&own, peers),
                });
            }

            match self.link.poll(&peers, operation.deadline_ms).await? {
                // The peer may have been down when this node's hello was sent.
                Some(Event::Hello(peer)) if peers.contains(&peer) => {
                    self.send_hello(peer, &own).await?;
                }
                // The participants come from a stale committee, which may never answer.
                Some(Event::Hello(peer)) if self.has_missing_certificate(&peer, key.as_ref()) => {
                    self.link.send(peer, &Frame::Hello(own.clone())).await?;
                }
                Some(Event::History(peer, name, bytes)) if name == operation.name => {
                    if key.is_none() && sharing.is_some() {
                        *key = Some(known(&name, self.records.key(&name).await?)?);
                    }
                    let changed = self.apply_history(operation, key, &peer, &bytes).await?;
                    if changed {
                        return Ok(None);
                    }
                }
                Some(Event::Decline(peer, nonce, reason))
                    if nonce == own.nonce && peers.contains(&peer) =>
                {
                    return Err(PartyError::Declined { peer, reason });
                }
                Some(Event::Mismatch(peer, nonce))
                    if nonce == own.nonce && peers.contains(&peer) =>
                {
                    self.report_mismatch(peer, &own).await?;
                    self.link.retire_hello(&peer);
                    self.link.flush().await?;
                    return Err(PartyError::OperationMismatch(peer));
                }
                _ => {}
            }
        }
    }

    /// Runs the handshake of a signature. `check` refuses a key that cannot sign the request.
    /// Membership is left to the caller: this node's sharing may be stale until the handshake ends.
    pub(super) async fn agree_to_sign(
        &mut self,
        name: &str,
        signers: &[NodeId],
        (method, arguments, counter): (&str, &[u8], u128),
        check: impl Fn(&Self, &ActiveKey) -> Result<(), PartyError>,
    ) -> Result<(Arc<ActiveKey>, Agreement), PartyError> {
        let (mut key, deadline_ms) = self.begin_active(name).await?;
        if !(2..=usize::from(MAX_PARTIES)).contains(&signers.len()) {
            return Err(Misuse::InvalidSigners("there must be 2 to 32 signers").into());
        }

        let nodes = signers.iter().copied();
        let operation =
            Operation { counter, ..Operation::new(name, method, arguments, nodes, deadline_ms) };
        if operation.participants.len() != signers.len() {
            return Err(Misuse::InvalidSigners("a signer is named twice").into());
        }

        loop {
            match &key {
                Some(key) => check(self, key)?,
                None => drop(self.committee(name, None).await?),
            }
            if let Some(agreement) = self.agree_active(&operation, &mut key).await? {
                return Ok((known(name, key)?, agreement));
            }
        }
    }

    /// Derives and confirms the session, if every peer's hello matches `own`.
    async fn propose(
        &mut self,
        own: &Hello,
        peers: &BTreeSet<NodeId>,
    ) -> Result<Option<Agreement>, PartyError> {
        let mut hellos: BTreeMap<NodeId, Hello> = BTreeMap::new();
        for peer in peers {
            match self.link.hello(peer) {
                Some(hello) if (hello.operation, hello.sharing) == (own.operation, own.sharing) => {
                    hellos.insert(*peer, hello.clone());
                }
                _ => return Ok(None),
            }
        }

        let all: BTreeMap<&NodeId, &Hello> = hellos.iter().chain([(&self.me, own)]).collect();
        let attempt = all.values().map(|hello| hello.attempt).max();
        let attempt = attempt.unwrap_or(own.attempt);
        let sharing = own.sharing.map(|sharing| *sharing.id.as_bytes());
        // The id covers every nonce, so one honest participant suffices to make it fresh.
        let hash = transcript::hash(Tag::PARTY_SESSION)
            .field(own.operation)
            .field(sharing.unwrap_or_default())
            .u32(attempt.0)
            .list(all.values().map(|hello| hello.nonce));
        let session = SessionId::from_bytes(hash.digest());

        let confirmation = Frame::Message(session, Vec::new());
        for peer in peers {
            self.link.send(*peer, &confirmation).await?;
        }
        Ok(Some(Agreement { session, hellos, attempt }))
    }

    /// Whether the peer has activated a sharing whose certificate this node is waiting for.
    fn has_missing_certificate(&self, peer: &NodeId, key: Option<&KeyRecord>) -> bool {
        let theirs = self.link.hello(peer).and_then(|hello| hello.sharing);
        key.is_some_and(|key| key.uncertified().any(|sharing| Some(sharing) == theirs))
    }

    /// Whether a peer has started over without entering the session. One that did enter it is
    /// merely ahead: all confirmations have been sent.
    fn is_outdated(&self, agreement: &Agreement) -> bool {
        agreement.hellos.iter().any(|(peer, agreed)| {
            self.link.hello(peer).is_some_and(|hello| {
                hello.nonce != agreed.nonce && hello.previous != agreement.session
            })
        })
    }

    /// Explains a handshake that timed out. A mismatch is not reported earlier, because the peer
    /// may still catch up or finish another operation.
    fn diagnose(&self, own: &Hello, mut peers: BTreeSet<NodeId>) -> PartyError {
        let hellos = peers.iter().filter_map(|peer| Some((*peer, self.link.hello(peer)?)));
        let differs = |hello: &Hello| hello.name == own.name && hello.sharing != own.sharing;
        if let Some((peer, hello)) = hellos.clone().find(|(_, hello)| differs(hello)) {
            return PartyError::SharingMismatch {
                peer,
                local: own.sharing.map(Box::new),
                remote: hello.sharing.map(Box::new),
            };
        }
        let mut busy = hellos.filter(|(_, hello)| hello.operation != own.operation);
        if let Some((peer, _)) = busy.next() {
            return PartyError::OperationMismatch(peer);
        }
        peers.retain(|peer| self.link.hello(peer).is_none());
        Error::TimedOut { missing: peers }.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counter_separates_nonces_when_the_generator_repeats() {
        let identity = IdentityKey::from_seed([1; 32].into());
        let nonce = |counter| {
            Operation { counter, ..Operation::new("key", "sign", &[], [], 0) }
                .nonce(&[0; 32], &identity)
        };
        assert_ne!(nonce(0), nonce(1));
    }
}
