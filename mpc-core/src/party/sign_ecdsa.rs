//! ECDSA signatures: two rounds of preprocessing, then two rounds that spend its entry.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::active::ActiveKey;
use super::link::{Agreement, deadline_of};
use super::poison::FirstRound;
use super::{Party, PartyError, RecordStore, SignError, rng};
use crate::codec::Writer;
use crate::driver::advance;
use crate::ecdsa::{
    self, EcdsaSignature, Payload, PoolEntry, Preprocessing, Setup, SigningRequest,
};
use crate::envelope::{Envelope, Header, Kind};
use crate::hd::DerivationPath;
use crate::id::{NodeId, PoolId, Purpose, RequestId};
use crate::keys::KeyShare;
use crate::session::{Inbound, Ready, Recipient, Session as _, Step};
use crate::transcript::body_digest;
use crate::{Error, Misuse, Transport};

/// # Lower-level signing: ECDSA
impl<S: RecordStore, T: Transport<Error: core::error::Error + Send + Sync + 'static>> Party<S, T> {
    /// Signs with the child at `path` of an ECDSA key. All `signers` call this; they are exactly as
    /// many as the threshold. Each gets the verified signature.
    ///
    /// Prefer [`Self::sign_item`], unless no item can hold the payload, as for a digest.
    ///
    /// # Errors
    /// [`Error::Aborted`] names a signer that cheated. If the abort
    /// [poisons](crate::Abort::poisons) a pair setup, that is stored first, and further ECDSA
    /// operations with the peer fail with [`PartyError::PeerBlocked`]. After an error a peer may
    /// still have the signature: see [`Self::sign_ecdsa_tracked`].
    ///
    /// # Examples
    /// ```no_run
    /// # use quorate_core::io::{FileStore, UnixTransport};
    /// use quorate_core::ecdsa::Payload;
    ///
    /// # async fn example(party: &mut quorate_core::Party<FileStore, UnixTransport>, signers: &[quorate_core::id::NodeId]) -> Result<(), Box<dyn std::error::Error>> {
    /// let payload = Payload::Sha256(b"hello");
    /// let der = party.sign_ecdsa("wallet", signers, &"m/0/7".parse()?, &payload).await?.to_der();
    /// # Ok(()) }
    /// ```
    pub async fn sign_ecdsa(
        &mut self,
        name: &str,
        signers: &[NodeId],
        path: &DerivationPath,
        payload: &Payload<'_>,
    ) -> Result<EcdsaSignature, PartyError> {
        self.try_sign_ecdsa(name, signers, path, payload, &mut false).await
    }

    /// As [`Self::sign_ecdsa`], but an error also says whether a peer may have the signature.
    ///
    /// # Errors
    /// Those of [`Self::sign_ecdsa`], as [`SignError::cause`].
    pub async fn sign_ecdsa_tracked(
        &mut self,
        name: &str,
        signers: &[NodeId],
        path: &DerivationPath,
        payload: &Payload<'_>,
    ) -> Result<EcdsaSignature, SignError> {
        let mut share_released = false;
        let result = self.try_sign_ecdsa(name, signers, path, payload, &mut share_released).await;
        result.map_err(|cause| SignError { cause, share_released })
    }

    async fn try_sign_ecdsa(
        &mut self,
        name: &str,
        signers: &[NodeId],
        path: &DerivationPath,
        payload: &Payload<'_>,
        share_released: &mut bool,
    ) -> Result<EcdsaSignature, PartyError> {
        let (purpose, arguments) = describe(path, payload);
        let check = |party: &Self, key: &ActiveKey| {
            let (key, request) = (key.public.purpose(), purpose);
            if key != request {
                return Err(Misuse::WrongPurpose { key, request }.into());
            }
            party.poison.check_peers(signers.iter().copied())
        };

        self.recover().await?;
        let period = self.spend_log.begin(&mut self.records).await?;
        let call = ("sign-ecdsa", &arguments[..], period.into());
        let (key, agreement) = self.agree_to_sign(name, signers, call, check).await?;

        let secrets = self.records.cached_secrets(name, &key, &self.me).await?;
        let signers: BTreeSet<NodeId> = signers.iter().copied().collect();
        let session = *agreement.session.as_bytes();
        let id = RequestId::from_bytes(session);
        let request = SigningRequest::new(&key.public, &signers, path, payload, id)?;

        let mut pairs = secrets.pairs.clone();
        pairs.retain(|peer, _| signers.contains(peer));
        self.poison.check_key(name)?;
        for pair in pairs.values() {
            self.poison.check_pair(pair)?;
        }

        let setup = Setup {
            roster: key.roster.clone(),
            me: self.me,
            signers,
            pool_id: PoolId::from_bytes(session),
            pairs,
        };
        let rounds =
            self.run_ecdsa(name, &setup, &secrets.share, &request, &agreement, share_released);
        let result = rounds.await;

        // A failed check leaks secret bits, so it is stored before returning (specification, 6.4).
        if let Err(PartyError::Protocol(Error::Aborted(abort))) = &result
            && let Some(pair) = abort.poisons().and_then(|peer| setup.pairs.get(&peer))
        {
            self.poison.add(pair);
            self.poison.save(&mut self.records).await?;
        }
        Ok(self.finish(result?))
    }

    async fn run_ecdsa(
        &mut self,
        name: &str,
        setup: &Setup,
        share: &KeyShare,
        request: &SigningRequest,
        agreement: &Agreement,
        share_released: &mut bool,
    ) -> Result<EcdsaSignature, PartyError> {
        let entry = self.preprocess(name, setup, agreement).await?;
        // The checks have passed, so a restart need not repeat them (specification, 14.3).
        for peer in setup.pairs.keys() {
            self.records.store.erase(&FirstRound::key(peer)).await?;
        }

        let roster = &setup.roster;
        let entry_name = entry.name();
        let timeout_ms = self.timeout_ms;
        let (write, held) = ecdsa::open(entry, share, request.clone(), &self.identity, &mut rng())?;
        self.spend_log.spend(&mut self.records, &write).await?;
        let (opened, own) = held.release(write.stored())?;
        let round = self.link.exchange(agreement, roster, own, timeout_ms);
        let openings = round.await?;

        let own = opened.respond(roster, &self.identity, &openings)?;
        // Set before sending, because a send that fails may still have delivered the response.
        *share_released = true;
        let round = self.link.exchange(agreement, roster, own, timeout_ms);
        let responses = round.await?;
        self.link.flush().await?;

        let signature = ecdsa::combine(roster, request, &entry_name, &openings, &responses)?;
        Ok(signature)
    }

    async fn preprocess(
        &mut self,
        name: &str,
        setup: &Setup,
        agreement: &Agreement,
    ) -> Result<PoolEntry, PartyError> {
        let identity = Arc::clone(&self.identity);
        let now_ms = self.link.now_ms();
        let (mut session, mut step) =
            Preprocessing::start(setup.clone(), identity, &mut rng(), now_ms, self.timeout_ms)?;

        let mut gate = FirstRoundGate::default();
        let mut ready: Vec<Envelope> = Vec::new();
        loop {
            let effects = match step.split() {
                Ready::Now(effects) => effects,
                Ready::AfterWrite(write, held) => {
                    self.spend_log.spend(&mut self.records, &write).await?;
                    held.release(write.stored())?
                }
            };

            self.link.deliver(agreement, effects.send).await?;
            if let Some(entry) = effects.output {
                return Ok(entry);
            }

            if let Some(envelope) = ready.pop() {
                // Copies of a VM snapshot must not share factors (specification, 9.7).
                session.redraw(&mut rng());
                let from = envelope.header().from;
                step = match session.handle_opened(from, envelope, self.link.now_ms()) {
                    Err(Error::Rejected(_)) => Step::idle(),
                    next => next?,
                };
                continue;
            }

            // A peer that is not awaited may have sent its opening, which must stay buffered.
            let awaited = session.waiting_for();
            let deadline_ms = deadline_of(&session)?;
            let input = self.link.receive(agreement, &awaited, &awaited, deadline_ms);
            let Some(input) = input.await? else {
                step = advance(&mut session, None, self.link.now_ms())?;
                continue;
            };

            let from = input.from;
            match gate.admit(setup, &session, input) {
                Admission::None => {}
                Admission::SecondRound(envelope) => ready.push(envelope),
                Admission::FirstRound { commit, extend } => {
                    let record = FirstRound {
                        name: name.to_owned(),
                        peer: from,
                        signers: setup.signers.clone(),
                        commit: commit.as_bytes().to_vec(),
                        extend: extend.as_bytes().to_vec(),
                    };
                    // Stored before the check, so that a crash cannot hide a failure.
                    let key = FirstRound::key(&from);
                    self.records.store.put(&key, &record.encode()).await?;
                    ready.extend([extend, commit]);
                }
            }
            step = Step::idle();
        }
    }
}

/// Holds back each peer's two first-round messages until both are there, so that exactly the
/// messages that are stored for a recheck reach the session.
#[derive(Default)]
struct FirstRoundGate(BTreeMap<(NodeId, Kind), Envelope>);

enum Admission {
    None,
    FirstRound { commit: Envelope, extend: Envelope },
    SecondRound(Envelope),
}

impl FirstRoundGate {
    fn admit(&mut self, setup: &Setup, session: &Preprocessing, input: Inbound) -> Admission {
        let Ok(envelope) = Envelope::open_owned(&setup.roster, input.bytes) else {
            return Admission::None;
        };
        let kind = envelope.header().kind;
        let from = input.from;
        let to = match kind {
            Kind::EcdsaCommit => Recipient::Everyone,
            Kind::EcdsaExtend => Recipient::One(setup.me),
            Kind::EcdsaMultiply if envelope.header().from == from => {
                return Admission::SecondRound(envelope);
            }
            _ => return Admission::None,
        };
        let expected = Header { kind, session: session.session_seed(), round: 1, from, to };
        if *envelope.header() != expected || self.0.contains_key(&(from, kind)) {
            return Admission::None;
        }
        self.0.insert((from, kind), envelope);
        let held = |kind| self.0.get(&(from, kind)).cloned();
        match (held(Kind::EcdsaCommit), held(Kind::EcdsaExtend)) {
            (Some(commit), Some(extend)) => Admission::FirstRound { commit, extend },
            _ => Admission::None,
        }
    }
}

/// The purpose that the key must have, and the arguments that the signers compare.
fn describe(path: &DerivationPath, payload: &Payload<'_>) -> (Purpose, Vec<u8>) {
    let (purpose, kind, message) = match payload {
        Payload::Sha256(message) => (Purpose::Ecdsa, 0, *message),
        Payload::DoubleSha256(message) => (Purpose::Ecdsa, 1, *message),
        Payload::Keccak256(message) => (Purpose::Ecdsa, 2, *message),
        Payload::RawDigest(digest) => (Purpose::EcdsaRaw, 3, &digest[..]),
    };
    let mut out = Writer::default();
    out.var(path.to_string().as_bytes());
    out.u8(kind).bytes(&body_digest(message));
    (purpose, out.finish())
}
