//! Signing at a node: a request is evaluated and debited before its signature share is released.

use std::cell::Cell;
use std::collections::{BTreeMap, btree_map};
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::frost::{self, Nonces, Package, SigningRequest, Tweak, wire};
use quorate_core::hd::DerivationPath;
use quorate_core::id::{Attempt, KeyId, Purpose, RequestId};
use quorate_core::keys::{KeyShare, PublicKeyPackage};
use quorate_core::lineage::Sharing;
use quorate_core::session::{Effects, Ready as Split, Step, Write, WriteKind};
use quorate_core::transcript::body_digest;
use quorate_policy::evaluate::{Approved, Facts, Fraction, Verdict, evaluate};
use quorate_policy::intent::SignedIntent;
use quorate_policy::statement::SignedStatement;
use quorate_policy::transaction;
use quorate_proto::convert::wallet_keys::PackageKeys;
use zeroize::Zeroizing;

use super::ledger::{self, Entry, Role, View};
use super::{AfterSync, Context, Node, NodeEffect, NodeEvent, Released};
use crate::simulator::bug::Bug;
use crate::simulator::disk::{Change, Table};
use crate::simulator::wire::{Body, SignCall};

/// Identifies the signing call that a debit belongs to.
#[derive(Clone, Copy)]
pub(super) struct Waiting {
    digest: [u8; 32],
    attempt: u32,
}

/// An authorised and debited signature share, not yet released.
pub(super) struct Ready {
    approved: Box<Approved>,
    nonces: Nonces,
    share: Arc<KeyShare>,
    package: Package,
    row: Vec<u8>,
    attempt: u32,
}

/// A request to evaluate, either for signing or for a reservation proof.
pub(super) struct PolicyQuery<'a> {
    pub(super) intent: &'a SignedIntent,
    pub(super) approvals: &'a [SignedStatement],
    pub(super) public: &'a PublicKeyPackage,
    pub(super) role: Role<'a>,
}

/// The reason for refusing a call.
#[derive(Clone, Debug, Default)]
pub(super) struct Refusal {
    pub(super) why: String,
    /// Retrying will not help.
    is_final: bool,
    /// The call would succeed if other nodes had reserved more of the request.
    pub(super) lacks_quota: bool,
}

impl From<&str> for Refusal {
    fn from(why: &str) -> Self {
        Self { why: why.to_owned(), ..Self::default() }
    }
}

/// Builds the FROST signing request for a task of an approved intent.
pub(crate) fn signing_request(purpose: Purpose, task: &transaction::Task) -> SigningRequest {
    let tweak = match task.tweak {
        transaction::Tweak::None => Tweak::None,
        transaction::Tweak::TaprootKeyPath => Tweak::TaprootKeyPath { merkle_root: None },
    };
    let path = DerivationPath::new(task.path.clone()).unwrap();
    let request = SigningRequest::new(purpose, task.message.clone(), tweak);
    request.unwrap().with_path(path)
}

/// Returns the digest of a signing package, including its commitments.
fn package_digest(package: &Package) -> [u8; 32] {
    let mut bytes = package.key_id().as_bytes().to_vec();
    bytes.extend(package.epoch().0.to_be_bytes());
    bytes.extend(package.request().message());
    for index in package.signers().keys() {
        bytes.extend(index.get().to_be_bytes());
        bytes.extend(package.commitment(*index).unwrap().encode());
    }
    body_digest(&bytes)
}

impl Node {
    pub(super) fn on_announce(&mut self, intent: &SignedIntent, context: &mut Context<'_>) {
        let (digest, now) = (intent.digest(), self.clock(context));
        if self.memory().seen.contains_key(&digest) {
            return;
        }
        self.memory().seen.insert(digest, now);
        let row = Change::Append(Table::Seen, digest.to_vec(), now.to_be_bytes().to_vec());
        self.submit(vec![row], None, AfterSync::Nothing);
    }

    pub(super) fn on_prepare(
        &mut self,
        key_id: KeyId,
        digest: [u8; 32],
        context: &mut Context<'_>,
    ) {
        let (identity, me) = (Arc::clone(&self.identity), self.memory());
        let Some(key) = me.keys.get_mut(&key_id) else {
            return;
        };
        let Some(share) = key.share.as_ref().filter(|_| !key.unconfirmed) else {
            return;
        };
        if share.public().purpose().needs_pairs() {
            return;
        }
        let made = key.pool.generate(share, 1, &mut me.nonces).expect("fresh nonces");
        let public = share.public();
        let list = made
            .iter()
            .map(|one| wire::seal_commitment(&identity, public, &me.boot, one))
            .collect();
        context.tell(Body::Commitments { key: key_id, digest, list });
    }

    pub(super) fn on_sign(&mut self, call: &SignCall, context: &mut Context<'_>) {
        if let Err(refusal) = self.decide(call, context) {
            if matches!(refusal.why.as_str(), "need-cert" | "stale") {
                self.report_sharing(call.key, context);
            }
            context.tell(Body::Refused {
                digest: call.intent.digest(),
                attempt: call.attempt,
                is_final: refusal.is_final,
                lacks_quota: refusal.lacks_quota,
                why: refusal.why,
            });
        }
    }

    /// Evaluates a request against the policy and returns the ledger entry to reserve for it.
    pub(super) fn judge(
        &mut self,
        question: &PolicyQuery<'_>,
        context: &Context<'_>,
    ) -> Result<(Box<Approved>, Entry), Refusal> {
        let (now_ms, bug, cluster) = (self.clock(context), self.bug, Rc::clone(&self.cluster));
        let treasury = context.treasury.ok_or("no policy")?;
        let memory = self.memory();
        let digest = question.intent.digest();
        let threshold = question.public.params().threshold();
        let view = View {
            ledger: &memory.ledger,
            digest,
            now_ms,
            threshold,
            highest: threshold.max(cluster.threshold),
            role: question.role,
            bug,
            lacks_quota: Cell::new(false),
        };
        let facts = Facts {
            now_ms,
            first_seen_ms: memory.seen.get(&digest).copied(),
            frozen: false,
            ledger: &view,
            share_of_limit: Fraction::WHOLE,
        };
        let document = match bug {
            Bug::SignsWithoutVerdict => treasury.lax(),
            _ => treasury.installed(),
        };
        let keys = PackageKeys(question.public);
        let verdict = evaluate(document, &keys, question.intent, question.approvals, &facts);
        let (why, is_alone) = match verdict {
            Verdict::Approved(approved) => {
                let entry = view.entry(approved.raw_digest(), approved.metered());
                return Ok((approved, entry));
            }
            Verdict::Denied(denied) => (denied.reasons[0].to_string(), denied.reasons.len() == 1),
            Verdict::Needs(_) => ("approvals are missing".to_owned(), false),
        };
        let lacks_quota = is_alone && view.lacks_quota.get();
        Err(Refusal { why: format!("denied: {why}"), is_final: !lacks_quota, lacks_quota })
    }

    fn decide(&mut self, call: &SignCall, context: &mut Context<'_>) -> Result<(), Refusal> {
        let now = self.clock(context);
        let (cluster, bug, me) = (Rc::clone(&self.cluster), self.bug, self.id);
        let memory = self.memory();
        let key = memory.keys.get(&call.key).ok_or("no such key")?;
        let active = key.lineage.sharing();
        if call.sharing.place() > active.place() {
            return Err("need-cert".into());
        }
        if call.sharing != active && bug != Bug::KeepsOldShare {
            return Err("stale".into());
        }
        let share = key.share.as_ref().ok_or("no share")?;
        if key.unconfirmed {
            return Err("catching up".into());
        }
        let share = Arc::clone(share);
        let public = share.public();
        let vouchers = self.open_vouchers(call, now)?;
        let question = PolicyQuery {
            intent: &call.intent,
            approvals: &call.approvals,
            public,
            role: Role::Signer(&vouchers),
        };
        let (approved, entry) = self.judge(&question, context)?;
        let digest = *approved.digest();
        let package = open_package(&cluster, public, &approved, &call.commitments);
        let package = package.map_err(|why| Refusal::from(why.as_str()))?;
        let name = package_digest(&package);
        let row = ledger::row_key(&digest, &name);
        let memory = self.memory();
        if memory.released.contains(&row) {
            return Err("share already released".into());
        }
        let index = public.index_of(&me).ok_or("not a member")?;
        let own = package.commitment(index).ok_or("not a signer")?;
        let key = memory.keys.get_mut(&call.key).ok_or("no such key")?;
        let nonces = key.pool.take(&own).ok_or("nonces not found")?;
        let body = ledger::encode(&entry);
        let ready = Ready {
            approved,
            nonces,
            share: Arc::clone(&share),
            package,
            row: row.clone(),
            attempt: call.attempt,
        };
        let mut changes = vec![Change::Append(Table::Ledger, row.clone(), body.clone())];
        if bug != Bug::ForgetsDebits {
            memory.ledger.record(digest, entry);
        }
        memory.released.insert(row);
        if let btree_map::Entry::Vacant(place) = memory.seen.entry(digest) {
            place.insert(now);
            let seen = now.to_be_bytes().to_vec();
            changes.push(Change::Append(Table::Seen, digest.to_vec(), seen));
        }
        let write = Write::new(WriteKind::Entry, Zeroizing::new(body));
        let effects = Effects { send: Vec::new(), output: Some(ready) };
        if let Split::AfterWrite(write, held) = Step::after(write, effects).split() {
            let waiting = Waiting { digest, attempt: call.attempt };
            if bug == Bug::SignsBeforeSync {
                let effects = held.release(write.stored()).expect("the write's own commit token");
                self.submit(changes, None, AfterSync::Nothing);
                self.on_debited(waiting, Ok(effects), context);
            } else {
                let then = AfterSync::Release(waiting, Box::new(held));
                self.submit(changes, Some(write), then);
            }
        }
        Ok(())
    }

    /// Releases the signature share once its debit is durable.
    pub(super) fn on_debited(
        &mut self,
        waiting: Waiting,
        outcome: Result<Effects<Ready>, String>,
        context: &mut Context<'_>,
    ) {
        let Waiting { digest, attempt } = waiting;
        let result = outcome.and_then(|effects| {
            let ready = effects.output.ok_or("nothing to release")?;
            self.release(ready, context)
        });
        context.tell(match result {
            Ok(envelope) => Body::Share { digest, attempt, envelope },
            Err(why) => Body::Refused { digest, attempt, is_final: false, lacks_quota: false, why },
        });
    }

    fn release(&mut self, ready: Ready, context: &mut Context<'_>) -> Result<Vec<u8>, String> {
        let approved = ready.approved;
        let bug = self.bug;
        let key = self.memory().keys.get(&ready.package.key_id());
        let is_active =
            key.is_some_and(|key| key.lineage.sharing() == Sharing::of(ready.share.public()));
        if !is_active && bug != Bug::KeepsOldShare {
            return Err("the active sharing changed during the write".to_owned());
        }
        if approved.intent().expires_ms <= self.clock(context) {
            return Err("the request expired during the write".to_owned());
        }
        let package = &ready.package;
        let index = ready.share.index();
        let note = Released {
            key: package.key_id(),
            digest: *approved.digest(),
            row: ready.row,
            package: package_digest(package),
            commitment: package.commitment(index).unwrap().encode(),
            signers: package.signers().values().copied().collect(),
            epoch: package.epoch().0,
            attempt: ready.share.public().attempt().0,
            threshold: ready.share.public().params().threshold().into(),
        };
        let share = frost::sign(ready.nonces, &ready.share, package);
        let share = share.map_err(|error| error.to_string())?;
        context.out.push(NodeEffect::NodeEvent(NodeEvent::Released(note)));
        let request = RequestId::from_bytes(*approved.digest());
        wire::seal_share(&self.identity, package, request, Attempt(ready.attempt), &share)
            .map_err(|error| error.to_string())
    }
}

fn open_package(
    cluster: &crate::simulator::cluster::Cluster,
    public: &PublicKeyPackage,
    approved: &Approved,
    envelopes: &[Vec<u8>],
) -> Result<Package, String> {
    let roster = cluster.roster_of(public);
    let mut commitments = BTreeMap::new();
    for bytes in envelopes {
        let opened = wire::open_commitment(&roster, public, bytes);
        let opened = opened.map_err(|error| error.to_string())?;
        commitments.insert(opened.index, opened.commitment);
    }
    let request = signing_request(public.purpose(), &approved.tasks()[0]);
    Package::new(public, commitments, &request).map_err(|error| error.to_string())
}
