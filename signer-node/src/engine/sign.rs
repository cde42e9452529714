//! One signature share: everything is judged again here, written down, and only then released.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::frost::{Nonces, Package, SigningRequest, Tweak, wire};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{Attempt, NodeId, Purpose};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::{Error, Rejection};
use quorate_policy::chain::{Chain, Family};
use quorate_policy::conflict::ConflictKey;
use quorate_policy::evaluate::{
    Approved, Code, Facts, Fraction, MAX_SKEW_MS, Reason, Verdict, evaluate,
};
use quorate_policy::intent::SignedIntent;
use quorate_policy::ledger::Earlier;
use quorate_policy::meter::Meter;
use quorate_policy::part::Part;
use quorate_policy::statement::SignedStatement;
use quorate_policy::transaction;
use quorate_proto::convert::wallet_keys::PackageKeys;
use quorate_proto::link::Receipt as FirstSeen;
use quorate_proto::v1::{self, FailureCode, Share, Sign};
use tonic::codegen::Bytes;

use super::announce;
use super::image::Asked;
use super::intents::{Record, Seen};
use super::keys::Key;
use super::ledger::{Entry, Keeping, Role, Row, Vouched};
use super::names;
use super::open;
use super::record::Grounds;
use super::sharings::{Held, require};
use super::{Engine, State};
use crate::clock::Now;
use crate::failure::Refusal;
use crate::release::{package_digest, release_share, task_of};
use crate::store::{Change, Pending};

/// The most statements or receipts of one call.
const MAX_EVIDENCE: usize = 256;

/// What a request is refused with that lacks approvals. Clocks may differ about a delay; about this a coordinator knows better.
pub(super) const UNAPPROVED: &str = "approvals are missing";

/// A share that is decided, debited and on its way to the disk.
struct Ready {
    approved: Box<Approved>,
    grounds: Grounds,
    nonces: Nonces,
    key: Arc<Key>,
    package: Package,
    attempt: Attempt,
    task: u32,
    pending: Pending,
    asked: Asked,
    /// How often all nonces had been dropped by then.
    losses: u64,
}

/// What a coordinator shows for a signature.
pub(super) struct Evidence<'a> {
    pub(super) signed_intent: &'a [u8],
    pub(super) approvals: &'a [Bytes],
    pub(super) receipts: &'a [Bytes],
    pub(super) epoch: u32,
    pub(super) sharing: Option<&'a v1::Sharing>,
    /// The signed intent of an earlier version; empty for none.
    pub(super) replaced: &'a [u8],
    /// How often coordinators have taken the request over from each other.
    pub(super) turn: u32,
}

/// A request that this node's policy approves, at this moment, and what the node books for it.
pub(super) struct Judged {
    pub(super) approved: Box<Approved>,
    pub(super) now: Now,
    pub(super) grounds: Grounds,
    unannounced: Option<Seen>,
    /// Of how many signers this node books the share of one; zero for none.
    threshold: u16,
    /// The meters on which it books another part.
    parts: BTreeMap<Meter, Part>,
    /// What the chain takes at most one of; see [`Keeping::version`].
    version: [u8; 32],
}

impl Engine {
    pub(super) async fn sign(&self, call: &Sign) -> Result<Share, Refusal> {
        self.check_log().await?;
        let ready = self.decide(call)?;
        let signers = ready.package.signers().keys();
        let signers = signers.filter_map(|index| ready.key.share.public().node(*index));
        let entry = self.attest_share(
            "frost",
            (&ready.approved, ready.grounds),
            (call.task, call.attempt),
            &signers.collect::<Vec<_>>(),
        );
        let (receipt, attested) = tokio::join!(ready.pending.durable(), Self::attested(entry));
        let receipt = receipt?;
        attested?;
        self.confirmed(ready.asked).await?;
        self.still_allowed(&ready.approved, &ready.key, ready.losses)?;
        let who = &self.0.who;
        let (key, package) = (&ready.key, &ready.package);
        let envelope = release_share(
            &who.identity,
            (&ready.approved, ready.task),
            ready.nonces,
            &key.share,
            package,
            ready.attempt,
            &receipt,
        )?;
        tracing::info!(
            request = %hex::encode(ready.approved.digest()),
            policy = %ready.approved.policy(),
            attempt = ready.attempt.0,
            signers = package.signers().len(),
            "share released"
        );
        let limit = usize::try_from(self.0.limits.nonces_per_key).unwrap_or(usize::MAX);
        let next_commitments = self.commitments(key, (1, limit))?;
        Ok(Share {
            envelope: envelope.into(),
            next_commitments: next_commitments.into_iter().map(Into::into).collect(),
        })
    }

    /// Looks again, after the wait for the disk, at what may have turned against a verdict in the meantime: an order to stop that
    /// was answered during the wait is not followed by a share.
    ///
    /// # Errors
    /// `Frozen`, `Denied` for a request that has expired, `Stale` if another policy is in force, another sharing is active or all nonces were
    /// dropped more often than `losses` says. The debit stays.
    pub(super) fn still_allowed(
        &self,
        approved: &Approved,
        key: &Arc<Key>,
        losses: u64,
    ) -> Result<(), Refusal> {
        let mut state = self.state();
        let now = self.now(&mut state)?;
        if state.image.losses() != losses {
            return Err(Refusal::stale(
                "all nonces were dropped meanwhile, in case this node is a copy",
            ));
        }
        if state.policies.frozen(now) {
            let hint = "signing is stopped; it takes a signed unfreeze";
            return Err(Refusal::new(FailureCode::Frozen, "this node was stopped meanwhile", hint));
        }
        if approved.intent().expires_ms <= now.wall_ms {
            return Err(Refusal::denied("the intent expired meanwhile"));
        }
        if state.policies.active(&now)?.hash() != approved.policy() {
            return Err(Refusal::stale("another policy came into force meanwhile"));
        }
        let same = state
            .keys
            .get(&approved.intent().key_id)
            .is_some_and(|active| Arc::ptr_eq(active, key));
        if !same {
            return Err(Refusal::stale("another sharing became active meanwhile"));
        }
        let held = state.sharings.get(&approved.intent().key_id);
        held.map_or(Ok(()), Held::in_use)
    }

    fn decide(&self, call: &Sign) -> Result<Ready, Refusal> {
        let evidence = Evidence {
            signed_intent: &call.signed_intent,
            approvals: &call.approvals,
            receipts: &call.receipts,
            epoch: call.epoch,
            sharing: call.sharing.as_ref(),
            replaced: &call.replaced,
            turn: call.turn,
        };
        let mut state = self.state();
        let (key, judged) = self.judge_call(&mut state, &evidence, &call.vouchers)?;
        let approved = &judged.approved;
        let package = self.package(&key, approved, call.task, &call.commitments)?;
        let digest = package_digest(call.task, &package);
        if state.ledger.released(approved.digest(), &digest) {
            let message = "a share for exactly these commitments was released before";
            return Err(Refusal::new(
                FailureCode::Replayed,
                message,
                "start another attempt with fresh commitments",
            ));
        }
        let signers = package.signers().keys();
        let signers = signers.filter_map(|index| key.share.public().node(*index));
        let noted = (approved.digest(), call.receipts.as_slice());
        self.check_noted(&state, judged.now, noted.0, noted.1, signers)?;
        self.check_space()?;
        let (boot_ms, losses) = (self.boot_ms()?, state.image.losses());
        // From here on these nonces are spent, whatever happens.
        let own = package
            .commitment(key.share.index())
            .and_then(|commitment| key.take(&commitment, boot_ms, losses));
        let nonces = own.ok_or_else(|| {
            Refusal::stale("this node no longer has the nonces of its commitment")
        })?;
        let asked = self.ask(&mut state, &[&digest])?;
        let grounds = judged.grounds;
        let (approved, pending) = self.book(&mut state, judged, Some(digest), None, Vec::new());
        Ok(Ready {
            grounds,
            asked,
            losses,
            approved,
            nonces,
            key,
            package,
            attempt: Attempt(call.attempt),
            task: call.task,
            pending,
        })
    }

    /// Decides about a request from this node's own state and what the call shows, as a signer. The same for every kind of signature.
    pub(super) fn judge_call(
        &self,
        state: &mut State,
        evidence: &Evidence<'_>,
        vouchers: &[Bytes],
    ) -> Result<(Arc<Key>, Judged), Refusal> {
        let signed = SignedIntent::decode(evidence.signed_intent).map_err(Refusal::malformed)?;
        if !state.intents.is_in_turn(&signed.digest(), evidence.turn) {
            return Err(Refusal::stale("another coordinator has taken this request over"));
        }
        let key = self.key_for(state, &signed, evidence)?;
        let now = self.now(state)?;
        let public = key.share.public();
        let vouchers = self.open_vouchers(state, now, &signed, public, vouchers)?;
        let judged = self.judge(state, &signed, evidence, public, Role::Signer(&vouchers))?;
        state.intents.note_turn(signed.digest(), evidence.turn);
        Ok((key, judged))
    }

    /// Decides about a request, whatever this node is to it.
    pub(super) fn judge(
        &self,
        state: &mut State,
        signed: &SignedIntent,
        evidence: &Evidence<'_>,
        public: &PublicKeyPackage,
        role: Role<'_>,
    ) -> Result<Judged, Refusal> {
        if evidence.approvals.len() > MAX_EVIDENCE || evidence.receipts.len() > MAX_EVIDENCE {
            return Err(Refusal::malformed("too many approvals or receipts"));
        }
        let approvals: Vec<SignedStatement> = evidence
            .approvals
            .iter()
            .map(|bytes| SignedStatement::decode(bytes).map_err(Refusal::malformed))
            .collect::<Result<_, _>>()?;
        let (now, digest) = (self.now(state)?, signed.digest());
        let first_seen_ms = self.first_seen(state, now, &digest, evidence.receipts, public);
        let earlier = self.earlier(state, now, evidence, public)?;
        let threshold = public.params().threshold();
        let keeping = Keeping {
            ledger: &state.ledger,
            keepers: &state.keepers,
            me: self.0.who.index.get(),
            intent: digest,
            now,
            threshold,
            highest: threshold.max(self.0.who.cluster.threshold),
            role,
            is_member: state.sharings.contains_key(&signed.intent().key_id),
            earlier,
            reached_ms: state.policies.book().reached(&now.into()),
        };
        let facts = Facts {
            now_ms: now.wall_ms,
            first_seen_ms,
            frozen: state.policies.frozen(now),
            ledger: &keeping,
            share_of_limit: Fraction::WHOLE,
        };
        let approved = verdict(state, now, public, signed, &approvals, &facts)?;
        open::check(state, public, &approved)?;
        let is_signer =
            matches!(keeping.role, Role::Signer(_)) || state.ledger.may_be_signed(&digest);
        let threshold = if is_signer && keeping.is_keeper() { threshold } else { 0 };
        let threshold = state.ledger.lasting_threshold(&digest, threshold);
        let parts = keeping.parts(approved.metered(), threshold);
        let version = keeping.version(approved.conflicts());
        let seen_ms = first_seen_ms.unwrap_or(now.wall_ms);
        let unannounced = self.unannounced(state, now, signed, seen_ms)?;
        let grounds = Grounds {
            policy_version: state.policies.active(&now)?.document().version(),
            epoch: public.epoch().0,
            is_first: !state.ledger.may_be_signed(&digest),
        };
        Ok(Judged { approved, grounds, now, unannounced, threshold, parts, version })
    }

    /// The earlier version that a call shows, unless this node knows it to be void. What people signed about it is among the call's
    /// approvals.
    fn earlier(
        &self,
        state: &State,
        now: Now,
        evidence: &Evidence<'_>,
        public: &PublicKeyPackage,
    ) -> Result<Option<Earlier>, Refusal> {
        if evidence.replaced.is_empty() {
            return Ok(None);
        }
        let signed = SignedIntent::decode(evidence.replaced).map_err(Refusal::malformed)?;
        let digest = signed.digest();
        let is_void = state.intents.withdrawn(&digest) || state.ledger.is_waived(&digest);
        // What this node knew of it may have been lost with its store.
        let lost_ms = match state.ledger.lost_ms() {
            0 => 0,
            lost_ms => now.on_wall(lost_ms).saturating_add(MAX_SKEW_MS),
        };
        if is_void || signed.intent().created_ms <= lost_ms {
            return Ok(None);
        }
        let first_seen_ms = self.first_seen(state, now, &digest, evidence.receipts, public);
        Ok(Some(Earlier {
            signed,
            approvals: Vec::new(),
            first_seen_ms: first_seen_ms.unwrap_or(now.wall_ms),
        }))
    }

    /// Books what a request takes, with everything else that must be on disk before anything about it leaves.
    pub(super) fn book(
        &self,
        state: &mut State,
        judged: Judged,
        package: Option<[u8; 32]>,
        vouched: Option<Vouched>,
        also: Vec<Change>,
    ) -> (Box<Approved>, Pending) {
        let approved = judged.approved;
        let digest = *approved.digest();
        let entry = Entry {
            intent: digest,
            number: state.ledger.next_number(&digest),
            package,
            at_ms: judged.now.witnessed_ms,
            expires_ms: approved.intent().expires_ms,
            raw: *approved.raw_digest(),
            conflicts: approved.conflicts().iter().map(ConflictKey::digest).collect(),
            version: judged.version,
            debits: approved.debits().to_vec(),
            threshold: judged.threshold,
            parts: judged.parts,
            vouched,
        };
        let mut rows = also;
        let row = Row::Booked(entry);
        rows.push(row.append());
        state.ledger.record(&row);
        // The name is bound, and from now on with the word that a share may have left.
        let known = state.intents.get(&digest).cloned();
        if let Some(seen) = judged.unannounced.clone().or(known) {
            rows.push(names::bind(&seen, state.ledger.may_be_signed(&digest)));
        }
        if let Some(seen) = judged.unannounced {
            let record = Record::Announced(seen);
            rows.push(announce::append(&record));
            state.intents.record(record);
        }
        let pending = self.commit(state, rows);
        (approved, pending)
    }

    /// The active share of the intent's key, if the call is for its sharing and the chain for its purpose.
    fn key_for(
        &self,
        state: &State,
        signed: &SignedIntent,
        evidence: &Evidence<'_>,
    ) -> Result<Arc<Key>, Refusal> {
        let intent = signed.intent();
        let key =
            require(state, &self.0.who.node, &intent.key_id, evidence.epoch, evidence.sharing)?;
        let public = key.share.public();
        let chain = Chain::parse(&intent.chain).map_err(Refusal::malformed)?;
        if !takes(chain, public.purpose()) {
            return Err(Refusal::denied(format!(
                "the key is for {}, which {chain} does not use",
                public.purpose()
            )));
        }
        Ok(key)
    }

    /// When the request was first seen: by this node, else the latest of `threshold` receipts of distinct members of the key's
    /// committee. At most `threshold - 1` of them lie, so the latest is not earlier than an honest one.
    fn first_seen(
        &self,
        state: &State,
        now: Now,
        digest: &[u8; 32],
        receipts: &[Bytes],
        public: &PublicKeyPackage,
    ) -> Option<u64> {
        let threshold = public.params().threshold();
        if let Some(seen) = state.intents.get(digest) {
            return Some(now.on_wall(seen.witnessed_ms));
        }
        let who = &self.0.who;
        let mut times: BTreeMap<[u8; 32], u64> = BTreeMap::new();
        for bytes in receipts {
            let by = FirstSeen::about(bytes).map(|(node, _)| NodeId::from_bytes(node));
            let member = by.filter(|node| public.index_of(node).is_some());
            let member = member.and_then(|node| who.roster.get(&node));
            let cluster = who.cluster.cluster_id.as_str();
            let receipt =
                member.and_then(|member| FirstSeen::decode_time(bytes, cluster, &member.identity));
            if let Some(receipt) = receipt.filter(|receipt| receipt.intent == *digest) {
                let time = times.entry(receipt.node_id).or_insert(receipt.first_seen_ms);
                *time = (*time).max(receipt.first_seen_ms);
                self.heard_time(NodeId::from_bytes(receipt.node_id), receipt.first_seen_ms);
            }
        }
        // By a clock that was set ahead the request would have waited for long already.
        let is_certain = now.wall_ms.saturating_sub(now.certain_ms) <= MAX_SKEW_MS;
        if !is_certain || times.len() < usize::from(threshold) {
            return None;
        }
        // More receipts than needed: the threshold earliest are the ones that any honest caller could have shown.
        let mut earliest: Vec<u64> = times.into_values().collect();
        earliest.sort_unstable();
        earliest.get(usize::from(threshold).saturating_sub(1)).copied()
    }

    fn package(
        &self,
        key: &Key,
        approved: &Approved,
        task: u32,
        envelopes: &[Bytes],
    ) -> Result<Package, Refusal> {
        let (who, public) = (&self.0.who, key.share.public());
        let mut commitments = BTreeMap::new();
        for bytes in envelopes {
            let own = key.own_commitment(bytes).map(|commitment| wire::Published {
                node: who.node,
                index: key.share.index(),
                boot_id: who.boot,
                commitment,
            });
            let opened = own.map_or_else(|| wire::open_commitment(&who.roster, public, bytes), Ok);
            let opened = opened.map_err(|error| match error {
                Error::Rejected(Rejection::WrongSession) => {
                    Refusal::stale("a commitment is for another key or epoch")
                }
                other => {
                    let culprits = self.indices(&other.culprits());
                    Refusal::malformed(other).with_culprits(culprits)
                }
            })?;
            if opened.node == who.node && opened.boot_id != who.boot {
                return Err(Refusal::stale("this node's commitment is from before its last start"));
            }
            if commitments.last_key_value().is_some_and(|(last, _)| *last >= opened.index) {
                return Err(Refusal::malformed(
                    "commitments are not in ascending order of their signers",
                ));
            }
            commitments.insert(opened.index, opened.commitment);
        }
        let task = task_of(approved, task)?;
        if public.purpose().needs_pairs() {
            return Err(Refusal::denied("such a signature is not made by this call"));
        }
        let tweak = match task.tweak {
            transaction::Tweak::None => Tweak::None,
            transaction::Tweak::TaprootKeyPath => Tweak::TaprootKeyPath { merkle_root: None },
        };
        let request = SigningRequest::new(public.purpose(), task.message.clone(), tweak);
        let path = DerivationPath::new(task.path.clone()).map_err(Refusal::malformed)?;
        let request = request.map_err(Refusal::malformed)?.with_path(path);
        Package::new(public, commitments, &request).map_err(|error| {
            Refusal::new(
                FailureCode::Malformed,
                error.to_string(),
                "fetch fresh commitments of enough signers",
            )
        })
    }
}

/// What the policy in force says.
fn verdict(
    state: &State,
    now: Now,
    public: &PublicKeyPackage,
    signed: &SignedIntent,
    approvals: &[SignedStatement],
    facts: &Facts<'_>,
) -> Result<Box<Approved>, Refusal> {
    let digest = signed.digest();
    if state.intents.withdrawn(&digest) || state.ledger.is_waived(&digest) {
        return Err(Refusal::denied("the request was withdrawn"));
    }
    let lost_ms = state.ledger.lost_ms();
    if lost_ms > 0 && signed.intent().created_ms <= now.on_wall(lost_ms) {
        let message = "the request is older than this node's return from a backup, and may have been withdrawn here";
        let hint = "other nodes may sign it, or may have signed it already";
        return Err(Refusal::new(FailureCode::Denied, message, hint));
    }
    let active = state.policies.active(&now)?;
    let keys = PackageKeys(public).remembering(&state.decoded);
    match evaluate(active, &keys, signed, approvals, facts) {
        Verdict::Approved(approved) => Ok(approved),
        Verdict::Denied(denied) => {
            let (code, hint) = refusal_code(&denied.reasons);
            let message = "this node's policy refuses the request";
            Err(Refusal::new(code, message, hint).with_reasons(sentences(&denied.reasons)))
        }
        Verdict::Needs(needs) => {
            let hint = "gather the missing approvals or wait, then ask again";
            let lacks = |reason: &Reason| reason.code == Code::ApprovalsMissing;
            let message =
                if needs.reasons.iter().any(lacks) { UNAPPROVED } else { "time is missing" };
            let refusal = Refusal::new(FailureCode::NotYet, message, hint);
            Err(refusal.with_reasons(sentences(&needs.reasons)))
        }
    }
}

/// Whether a chain takes signatures of keys that were made for a purpose.
const fn takes(chain: Chain, purpose: Purpose) -> bool {
    match chain.family() {
        Family::Bitcoin => matches!(purpose, Purpose::Bip340 | Purpose::Ecdsa),
        Family::Ethereum => matches!(purpose, Purpose::Ecdsa),
        Family::Solana => matches!(purpose, Purpose::Ed25519),
    }
}

fn sentences(reasons: &[Reason]) -> Vec<String> {
    reasons.iter().map(ToString::to_string).collect()
}

fn refusal_code(reasons: &[Reason]) -> (FailureCode, &'static str) {
    if reasons.iter().any(|reason| reason.code == Code::Frozen) {
        (FailureCode::Frozen, "signing is stopped; it takes a signed unfreeze")
    } else if reasons.iter().all(|reason| reason.code == Code::AddressCoolingOff) {
        (FailureCode::NotYet, "ask again later: time in which this node was off does not count")
    } else if reasons.iter().any(|reason| reason.code == Code::Conflict) {
        (FailureCode::Conflict, "another request uses the same; follow that one")
    } else if reasons.iter().all(|reason| reason.code == Code::Limit) {
        (
            FailureCode::Limit,
            "ask for this node's bookings, and have nodes with room vouch for the rest",
        )
    } else {
        (FailureCode::Denied, "this request will not be signed as it is")
    }
}
