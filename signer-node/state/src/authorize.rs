//! Decides whether this node may contribute to a signature, and debits the request.
//!
//! A signer calls these methods of [`State`]. `key_for` selects the share. `authorize` evaluates
//! the policy and the limits. `check_acknowledged` checks the set of signers.
//! `reserve` debits the request and returns the rows to store. Once they are durable,
//! `check_unchanged` confirms that the decision still holds.
//!
//! Each rolling limit is divided among the *quota holders*, and each of them reserves a *quota
//! share* of a payment from its part. A holder that does not sign gives the signers a
//! *reservation proof* of that. An *acknowledgement* is a node's signed statement of when it
//! first saw a request. A *sharing* is one split of a key into shares.

mod approval_times;
mod closing;
mod late_blockhash;
mod networks;
mod non_signing;
mod opaque;
mod retired_nodes;
mod transfers;

use std::collections::BTreeSet;
use std::sync::Arc;

use prost::bytes::Bytes;
use quorate_clock::Now;
use quorate_core::id::{NodeId, Purpose};
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::chain::{Chain, implementation};
use quorate_policy::conflict::ConflictKey;
use quorate_policy::evaluate::attempt::FirstSeen;
use quorate_policy::evaluate::entry::evaluate_with;
use quorate_policy::evaluate::{Approved, Code, Facts, Fraction, Needs, Reason, Verdict};
use quorate_policy::intent::SignedIntent;
use quorate_policy::ledger::EarlierRequest;
use quorate_policy::payload::PayloadKind;
use quorate_policy::statement::SignedStatement;
use quorate_proto::cause::Cause;
use quorate_proto::convert::wallet_keys::PackageKeys;
use quorate_proto::non_signing::max_evidence;
use quorate_proto::v1::{self, FailureCode};

pub use self::closing::ClosingEvidence;
use self::late_blockhash::check_late_blockhash;
use self::networks::check_network;
use self::opaque::check_opaque_key;
use crate::State;
use crate::effects::{Effects, PeerTimes};
use crate::id::{RequestDigest, key_id_of};
use crate::keyring::ShareHandle;
use crate::keyring::known_key::KnownKey;
use crate::limits::ledger::check::{LimitCheck, LimitRole, RowShares};
use crate::limits::ledger::row::{ProofScope, Reservation};
use crate::refusal::NodeRefusal;
use crate::requests::attempts::AttemptFacts;
use crate::requests::idempotency::Quorum;
use crate::requests::intents::SeenIntent;
use crate::rows::Change;
use crate::time::{IntentExt as _, MAX_SKEW, NowExt as _, TimeSpan, WallTime};

/// The time after the end of a rule's hours in which a signature that has begun may be completed.
const CLOSING_MARGIN: TimeSpan = TimeSpan::from_ms(10_000);

/// The evidence that a coordinator presents for a signature.
pub struct SigningEvidence<'a> {
    /// Encoded approval statements.
    pub approvals: &'a [Bytes],
    /// Encoded first-seen acknowledgements.
    pub acknowledgements: &'a [Bytes],
    /// The epoch of the sharing to sign with.
    pub epoch: u32,
    /// That sharing, if the coordinator names it in full.
    pub sharing: Option<&'a v1::Sharing>,
    /// The signed intent of an earlier version; empty for none.
    pub replaced: &'a [u8],
    /// The number of times that the request has been taken over by another coordinator.
    pub turn: u32,
}

impl SigningEvidence<'_> {
    /// Decodes the approvals. Refuses a call with too many of them, or of acknowledgements.
    pub fn decode_approvals(
        &self,
        signed: &SignedIntent,
    ) -> Result<Vec<SignedStatement>, NodeRefusal> {
        let max = max_evidence(PayloadKind::of(&signed.intent().raw_tx));
        if self.approvals.len() > max || self.acknowledgements.len() > max {
            return Err(NodeRefusal::malformed("too many approvals or receipts"));
        }

        self.approvals
            .iter()
            .map(|bytes| SignedStatement::decode(bytes).map_err(NodeRefusal::malformed))
            .collect()
    }
}

/// A decoded request, with everything that is presented for it.
pub struct Candidate<'a> {
    /// The request.
    pub signed: &'a SignedIntent,
    /// The decoded approvals of `evidence`.
    pub approvals: &'a [SignedStatement],
    /// The coordinator's evidence.
    pub evidence: &'a SigningEvidence<'a>,
    /// The public record of the request's key.
    pub public: &'a PublicKeyPackage,
    /// This node's role in the request.
    pub role: LimitRole<'a>,
}

/// Data for the audit entry, in addition to the verdict.
#[derive(Clone, Copy)]
pub struct AuditContext {
    /// The version of the policy that approved the request.
    pub policy_version: u64,
    /// The epoch of the key's sharing.
    pub epoch: u32,
    /// Set if this node has released no earlier share for the request.
    pub is_first: bool,
}

/// A request that this node's policy currently approves, and the quota that the node reserves for
/// it.
pub struct Authorization {
    approved: Box<Approved>,
    now: Now,
    audit_context: AuditContext,
    /// The record to store if the request was never announced to this node.
    unannounced: Option<SeenIntent>,
    /// The facts to store if the request is an attempt to pay transfers.
    attempt: AttemptFacts,
    /// The acknowledgements that a signer needs; `None` for a reservation proof.
    quorum: Option<Quorum>,
    shares: RowShares,
    /// Identifies the requests of which the chain accepts at most one; see [`LimitCheck::version`].
    version: [u8; 32],
}

impl Authorization {
    /// The policy's verdict.
    pub fn approved(&self) -> &Approved {
        &self.approved
    }

    /// The data for the audit entry.
    pub const fn audit_context(&self) -> AuditContext {
        self.audit_context
    }
}

impl<S> State<S> {
    /// Returns the active share of the intent's key, if the call is for its sharing and the chain
    /// matches its purpose.
    ///
    /// Refuses a coordinator whose request another coordinator has taken over.
    pub fn key_for(
        &self,
        signed: &SignedIntent,
        evidence: &SigningEvidence<'_>,
    ) -> Result<ShareHandle<S>, NodeRefusal> {
        if !self.requests.intents().is_in_turn(&RequestDigest::of(signed), evidence.turn) {
            return Err(NodeRefusal::stale("another coordinator has taken this request over"));
        }

        let intent = signed.intent();
        let key =
            self.keyring.signing_share(&key_id_of(intent), evidence.epoch, evidence.sharing)?;
        let public = self.key_of(intent)?.lineage.active();

        let chain = Chain::parse(&intent.chain).map_err(NodeRefusal::malformed)?;
        if !chain_accepts(chain, public.purpose()) {
            return Err(NodeRefusal::denied(format!(
                "the key is for {}, which {chain} does not use",
                public.purpose()
            )));
        }
        Ok(key)
    }

    /// Decides whether this node may sign a request, or issue a reservation proof for it. Nothing
    /// is debited until [`Self::reserve`].
    pub fn authorize(
        &mut self,
        candidate: Candidate<'_>,
        now: Now,
        peer_times: &mut PeerTimes,
    ) -> Result<Authorization, NodeRefusal> {
        let Candidate { signed, approvals, evidence, public, role } = candidate;
        // A limit would refuse a retired signer too, but only as a missing quota holder.
        if let LimitRole::Signer { signers, .. } = role {
            let nodes = self.local.roster.by_index();
            let nodes = nodes.filter(|(index, _)| signers.contains(&index.get()));
            self.check_not_retired(now, nodes.map(|(_, node)| node))?;
            self.check_may_sign(now)?;
        }

        let digest = RequestDigest::of(signed);
        let first_seen =
            self.first_seen(now, &digest, evidence.acknowledgements, public, peer_times);
        let embedded_first_seen = self.embedded_first_seen(
            now,
            signed,
            approvals,
            evidence.acknowledgements,
            public,
            peer_times,
        );
        let earlier = self.earlier_version(now, evidence, public, peer_times)?;
        let attempt = self.requests.check_attempt(&self.limits, now, signed)?;
        let has_signed = self.has_signed_version(signed, &attempt, earlier.as_ref());

        let threshold = public.params().threshold();
        // Fewer nodes than this are dishonest (specification, 9.4).
        let higher_threshold = threshold.max(self.local.cluster.threshold);
        let knows_key = self.keyring.contains_key(&key_id_of(signed.intent()));
        let limit_check = LimitCheck {
            ledger: self.limits.ledger(),
            holders: self.limits.quota_holders(),
            own_index: self.local.index.get(),
            intent: digest,
            now,
            higher_threshold,
            role,
            is_attempt: PayloadKind::of(&signed.intent().raw_tx) == Some(PayloadKind::Attempt),
            shown_key_of: if knows_key { None } else { Some(signed.intent()) },
            earlier,
            has_signed,
            reached_at: WallTime::from_ms(self.governance.book().reached(&now.into())),
        };

        // The evaluator gets whole limits, because `limit_check` divides them among the holders.
        let facts = Facts {
            now_ms: now.wall_ms,
            first_seen_ms: first_seen.map(WallTime::as_ms),
            frozen: self.governance.frozen(now),
            ledger: &limit_check,
            share_of_limit: Fraction::WHOLE,
        };
        let approved =
            self.evaluate_policy(now, public, signed, approvals, &facts, &embedded_first_seen);
        // Without an invalid proof this node would reserve more than it must, so the caller has to
        // replace it. A request that no limit bounds is never held up for that: it may be a rescue.
        let is_unbounded = approved.as_ref().is_ok_and(|approved| approved.metered().is_empty());
        if let LimitRole::Signer { proofs, .. } = limit_check.role
            && let Some(refusal) = &proofs.refusal
            && !is_unbounded
        {
            return Err(refusal.clone());
        }
        let approved = approved?;
        check_late_blockhash(&self.keyring, self.limits.ledger(), public, &approved)?;
        check_opaque_key(&self.keyring, public, &approved)?;
        check_network(&self.keyring, self.governance.active(&now)?, signed.intent())?;

        let is_asked_to_sign = matches!(limit_check.role, LimitRole::Signer { .. });
        let quorum = if is_asked_to_sign {
            Some(self.check_signer_obligations(now, &approved, higher_threshold)?)
        } else {
            None
        };

        let shares = limit_check.row_shares(&approved, threshold);
        let version = limit_check.version(approved.conflicts());

        let seen_at = first_seen.unwrap_or_else(|| now.wall_time());
        let unannounced = self.requests.unannounced(&self.limits, now, signed, seen_at)?;
        let audit_context = AuditContext {
            policy_version: self.governance.active(&now)?.document().version(),
            epoch: public.epoch().0,
            is_first: !self.limits.ledger().may_be_signed(&digest),
        };
        Ok(Authorization {
            approved,
            audit_context,
            now,
            unannounced,
            attempt,
            quorum,
            shares,
            version,
        })
    }

    /// Refuses if the policy lets only its quota holders sign, and this node is not one.
    fn check_may_sign(&self, now: Now) -> Result<(), NodeRefusal> {
        if self.governance.active(&now)?.document().may_sign(self.local.index.get()) {
            return Ok(());
        }
        let message = "this node is not a quota holder, so it does not sign";
        let hint = "choose other signers, or add this node to the policy's [ledger] nodes";
        Err(NodeRefusal::new(FailureCode::NotAuthorised, message, hint))
    }

    /// Returns the earlier version of the request: the one that the call says it replaces, unless
    /// this node knows it to be void. Its approvals are among those of the call.
    fn earlier_version(
        &self,
        now: Now,
        evidence: &SigningEvidence<'_>,
        public: &PublicKeyPackage,
        peer_times: &mut PeerTimes,
    ) -> Result<Option<EarlierRequest>, NodeRefusal> {
        if evidence.replaced.is_empty() {
            return Ok(None);
        }
        let signed = SignedIntent::decode(evidence.replaced).map_err(NodeRefusal::malformed)?;
        let digest = RequestDigest::of(&signed);

        let is_void = self.requests.is_void(&self.limits, digest.into());
        // A withdrawal of the earlier version may have been lost with this node's store.
        let lost_at = self.limits.ledger().lost_at();
        let forgotten_until = lost_at.map(|lost_at| now.to_wall(lost_at) + MAX_SKEW);
        if is_void || signed.intent().created_at() <= forgotten_until.unwrap_or(WallTime::ZERO) {
            return Ok(None);
        }

        let first_seen =
            self.first_seen(now, &digest, evidence.acknowledgements, public, peer_times);
        Ok(Some(EarlierRequest {
            signed,
            approvals: Vec::new(),
            first_seen_ms: first_seen.unwrap_or_else(|| now.wall_time()).as_ms(),
        }))
    }

    /// Returns whether this node has released a share for the payment that a request bumps. A
    /// reservation proof does not count.
    fn has_signed_version(
        &self,
        signed: &SignedIntent,
        attempt: &AttemptFacts,
        earlier: Option<&EarlierRequest>,
    ) -> bool {
        // The coordinator chooses `earlier`, and the policy compares it only with a raw request.
        if PayloadKind::of(&signed.intent().raw_tx).is_some() {
            return self.requests.has_signed_rounds(attempt);
        }
        let ledger = self.limits.ledger();
        earlier.is_some_and(|earlier| ledger.may_be_signed(&RequestDigest::of(&earlier.signed)))
    }

    /// Reserves a request's quota. `packages` has the hash of each signing package for which a
    /// signature share will be released, and is empty for a reservation proof.
    ///
    /// The effects include every row that must be durable before a share or proof is released.
    pub fn reserve(
        &mut self,
        authorization: Authorization,
        packages: &[[u8; 32]],
        proof_scope: Option<ProofScope>,
        extra_rows: Vec<Change>,
    ) -> (Box<Approved>, Effects) {
        let approved = authorization.approved;
        let digest = RequestDigest::of_approved(&approved);
        let reservation = Reservation {
            intent: digest,
            number: self.limits.ledger().next_number(&digest),
            package: None,
            reserved_at: authorization.now.witnessed_time(),
            expires_at: approved.intent().expires_at(),
            raw: *approved.raw_digest(),
            conflicts: approved.conflicts().iter().map(ConflictKey::digest).collect(),
            version: authorization.version,
            debits: approved.debits().to_vec(),
            divisor: authorization.shares.divisor,
            quota_shares: authorization.shares.explicit,
            proof_scope,
        };

        let mut rows = extra_rows;
        for row in reservation.into_rows(packages) {
            rows.push(row.append());
            self.limits.record(&row);
        }

        rows.extend(
            self.requests.bind(&self.limits, digest, authorization.unannounced).into_rows(),
        );
        let is_share = !packages.is_empty();
        rows.extend(self.requests.bind_attempt(&self.limits, authorization.attempt, is_share));
        (approved, rows.into())
    }

    /// Evaluates a request under the policy in force.
    fn evaluate_policy(
        &self,
        now: Now,
        public: &PublicKeyPackage,
        signed: &SignedIntent,
        approvals: &[SignedStatement],
        facts: &Facts<'_>,
        embedded_first_seen: &FirstSeen,
    ) -> Result<Box<Approved>, NodeRefusal> {
        if self.requests.is_void(&self.limits, RequestDigest::of(signed).into()) {
            return Err(NodeRefusal::denied("the request was withdrawn"));
        }

        let lost_at = self.limits.ledger().lost_at();
        if lost_at.is_some_and(|lost_at| signed.intent().created_at() <= now.to_wall(lost_at)) {
            let message = "the request predates this node's restore from a backup, and may have been withdrawn here";
            let hint = "other nodes may sign it, or may have signed it already";
            return Err(NodeRefusal::new(FailureCode::Denied, message, hint));
        }

        let active = self.governance.active(&now)?;
        self.governance.check_no_due_tightening(now)?;
        let keys = PackageKeys(public).remembering(&self.decoded);
        match evaluate_with(active, &keys, signed, approvals, facts, embedded_first_seen) {
            Verdict::Approved(approved) => Ok(approved),
            Verdict::Denied(denied) => {
                let (code, hint) = refusal_code(&denied.reasons);
                let message = "this node's policy refuses the request";
                Err(NodeRefusal::new(code, message, hint)
                    .with_reasons(describe_reasons(&denied.reasons)))
            }
            // Other nodes may have enough of the budget left, so no approval need be missing.
            Verdict::Needs(needs) if lacks_budget_quota(&needs, now) => {
                let message = "the request exceeds this node's quota of a budget";
                Err(NodeRefusal::new(FailureCode::Limit, message, INSUFFICIENT_QUOTA_HINT)
                    .with_reasons(describe_reasons(&needs.reasons)))
            }
            Verdict::Needs(needs) => {
                let hint = "gather the missing approvals or wait, then ask again";
                let lacks_approvals = |reason: &Reason| reason.code == Code::ApprovalsMissing;
                let (message, cause) = if needs.reasons.iter().any(lacks_approvals) {
                    ("approvals are missing", Cause::ApprovalsMissing)
                } else {
                    ("request is not ready to sign yet", Cause::Unspecified)
                };
                let refusal =
                    NodeRefusal::new(FailureCode::NotYet, message, hint).with_cause(cause);
                Err(refusal.with_reasons(describe_reasons(&needs.reasons)))
            }
        }
    }

    /// Checks that no signer is retired, and that enough quota holders have acknowledged the
    /// request.
    pub fn check_acknowledged(
        &self,
        authorization: &Authorization,
        acknowledgers: &BTreeSet<u16>,
        signers: impl Iterator<Item = NodeId>,
    ) -> Result<(), NodeRefusal> {
        let now = authorization.now;
        let quorum = authorization.quorum.ok_or_else(|| NodeRefusal::internal("not a signer"))?;
        let signers: Vec<NodeId> = signers.collect();
        self.check_not_retired(now, signers.iter().copied())?;

        let Self { requests, governance, limits, .. } = self;
        let nodes = requests.acknowledging_nodes(governance, limits, now, acknowledgers, &signers);
        quorum.check(limits, now, &nodes)
    }

    /// Refuses if a freeze, the request's expiry, the end of its hours, a new policy or a change of
    /// the key has overtaken an authorization.
    pub fn check_unchanged(
        &self,
        approved: &Approved,
        key: &ShareHandle<S>,
        now: Now,
    ) -> Result<(), NodeRefusal> {
        if self.governance.frozen(now) {
            let hint = "signing is stopped; submit a signed unfreeze";
            return Err(NodeRefusal::new(
                FailureCode::Frozen,
                "this node was stopped meanwhile",
                hint,
            ));
        }

        // This is also the earliest expiry of an attempt's transfers.
        if WallTime::from_ms(approved.expires_ms()) <= now.wall_time() {
            return Err(NodeRefusal::denied("the intent expired meanwhile"));
        }
        let closes_at = approved.closes_ms().map(WallTime::from_ms);
        if closes_at.is_some_and(|closes_at| closes_at + CLOSING_MARGIN <= now.wall_time()) {
            let message = "the request's hours ended meanwhile";
            return Err(NodeRefusal::new(FailureCode::NotYet, message, "ask again when they open"));
        }
        if self.governance.active(&now)?.hash() != approved.policy() {
            return Err(NodeRefusal::stale("another policy came into force meanwhile"));
        }
        self.governance.check_no_due_tightening(now)?;

        let key_id = key_id_of(approved.intent());
        let is_still_active =
            self.keyring.share(&key_id).is_some_and(|active| Arc::ptr_eq(active, key));
        if !is_still_active {
            return Err(NodeRefusal::stale("another sharing became active meanwhile"));
        }
        let known_key = self.keyring.get(&key_id);
        known_key.map_or(Ok(()), KnownKey::in_use)
    }
}

/// Returns whether a chain accepts signatures by keys of this purpose.
fn chain_accepts(chain: Chain, purpose: Purpose) -> bool {
    let schemes = implementation(chain.family()).info().schemes;
    schemes.iter().any(|scheme| scheme.as_str() == purpose.as_str())
}

/// Returns whether a request waits for a budget, and not just for the last moments of a delay. A
/// delay ends slightly later here than at the coordinator, which saw the request first.
fn lacks_budget_quota(needs: &Needs, now: Now) -> bool {
    let has = |code| needs.reasons.iter().any(|reason| reason.code == code);
    let ends_soon = WallTime::from_ms(needs.not_before_ms) <= now.wall_time() + MAX_SKEW;
    let is_almost_due = needs.groups.is_empty() && has(Code::Delay) && ends_soon;
    has(Code::Limit) && !is_almost_due
}

fn describe_reasons(reasons: &[Reason]) -> Vec<String> {
    reasons.iter().map(ToString::to_string).collect()
}

const INSUFFICIENT_QUOTA_HINT: &str =
    "query this node's reservations, and have more quota holders reserve the request";

/// Returns the code and hint for a denial. It invites a retry after a wait, or with more quota,
/// only if that would remove every reason.
fn refusal_code(reasons: &[Reason]) -> (FailureCode, &'static str) {
    if reasons.iter().any(|reason| reason.code == Code::Frozen) {
        (FailureCode::Frozen, "signing is stopped; submit a signed unfreeze")
    } else if reasons.iter().all(|reason| reason.code == Code::AddressCoolingOff) {
        (FailureCode::NotYet, "retry later; this node's downtime does not count towards delays")
    } else if reasons.iter().any(|reason| reason.code == Code::Conflict) {
        (FailureCode::Conflict, "a conflicting request exists; follow that one")
    } else if reasons.iter().all(|reason| reason.code == Code::Limit) {
        (FailureCode::Limit, INSUFFICIENT_QUOTA_HINT)
    } else {
        (FailureCode::Denied, "this request will not be signed as it is")
    }
}
