//! What nodes tell each other about limits, through a coordinator that is not believed: what they have booked, and what they will not
//! sign.

use std::collections::{BTreeMap, BTreeSet};

use quorate_audit::Kind;
use quorate_core::id::NodeId;
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::evaluate::{Approved, MAX_SKEW_MS};
use quorate_policy::intent::SignedIntent;
use quorate_policy::meter::{Counted, Meter};
use quorate_policy::part::Part;
use quorate_policy::time::{Period, format_utc};
use quorate_proto::convert::array;
use quorate_proto::link::{self, MAX_PARTS, Voucher};
use quorate_proto::v1::{
    self, Announce, Booked, BookedAt, FailureCode, GiveBack, Kept, MeterBooked,
    Receipt as ReceiptFrame, RoomQuery, Waive,
};
use tonic::codegen::Bytes;

use super::ledger::{KEEP_MS, LONGEST_MS, Role, Row, Standing, Vouched};
use super::sharings::{Place, place_of, same_sharing};
use super::sign::Evidence;
use super::{Engine, State};
use crate::clock::Now;
use crate::failure::Refusal;
use crate::store::{Pending, StoreError};

/// How long a voucher counts, by the clock of whoever reads it, in milliseconds.
const VOUCHER_MS: u64 = 300_000;
/// The most vouchers or waivers of one call: more than one from each node there can be.
const MAX_STATEMENTS: usize = 64;
/// The most meters of one query.
const MAX_METERS: usize = 1_024;

fn refused(code: FailureCode, message: impl Into<String>, hint: &str) -> Refusal {
    Refusal::new(code, message, hint)
}

impl Engine {
    /// Books parts of a request for others to rely on, and vouches for them. The request is judged as by a signer.
    pub(super) async fn vouch(&self, call: &Announce) -> Result<ReceiptFrame, Refusal> {
        let signed = SignedIntent::decode(&call.signed_intent).map_err(Refusal::malformed)?;
        let asked = read_parts(&call.parts)?;
        let (seen, voucher, pending, approved, grounds) = {
            let mut state = self.state();
            let public =
                self.record_of(&state, &signed, call.sharing.as_ref(), call.key.as_ref())?;
            let evidence = Evidence {
                signed_intent: &call.signed_intent,
                approvals: &call.approvals,
                receipts: &call.receipts,
                epoch: public.epoch().0,
                sharing: call.sharing.as_ref(),
                replaced: &call.replaced,
                turn: 0,
            };
            let judged =
                self.judge(&mut state, &signed, &evidence, &public, Role::Voucher(&asked))?;
            self.check_space()?;
            let vouched = Vouched {
                key: *public.key_id().as_bytes(),
                place: place_of(&public),
                members: self.members_of(&state, &public),
            };
            let (place, now) = (vouched.place, self.now(&mut state)?);
            let grounds = judged.grounds;
            let (approved, pending) =
                self.book(&mut state, judged, None, Some(vouched), Vec::new());
            let seen = state.intents.get(approved.digest()).cloned();
            let seen = seen.ok_or_else(|| Refusal::internal("an intent was not noted"))?;
            // What is booked for the request later on may not be on disk when this is.
            let voucher = self.voucher(&state, now, &approved, place);
            (seen, voucher, pending, approved, grounds)
        };
        pending.durable().await?;
        self.note_vouched(&approved, grounds);
        Ok(ReceiptFrame { signed_receipt: self.receipt(&seen), voucher: voucher.encode().into() })
    }

    /// What is booked for a request now, signed.
    fn voucher(&self, state: &State, now: Now, approved: &Approved, place: Place) -> Voucher {
        let (who, intent) = (&self.0.who, *approved.digest());
        let meters = approved.metered().iter().map(|metered| &metered.meter);
        let mut parts: Vec<([u8; 32], Part)> = meters
            .map(|meter| (meter.digest(), state.ledger.part(&intent, meter)))
            .filter(|(_, part)| !part.is_zero())
            .collect();
        parts.sort_unstable_by_key(|(name, _)| *name);
        let mut voucher = Voucher {
            intent,
            node_id: *who.node.as_bytes(),
            key_id: approved.intent().key_id,
            sharing: place,
            given_ms: now.wall_ms,
            parts,
            signature: [0; 64],
        };
        let digest = voucher.digest(who.cluster.cluster_id.as_str());
        voucher.signature = who.identity.sign(&digest);
        voucher
    }

    /// Without whose waivers nothing is given back. What members sign of a key does not say who they are, so a node without a share of it
    /// waits for all others: whoever showed the record could have named others.
    fn members_of(&self, state: &State, public: &PublicKeyPackage) -> BTreeSet<[u8; 32]> {
        if state.sharings.contains_key(public.key_id().as_bytes()) {
            public.nodes().values().map(|node| *node.as_bytes()).collect()
        } else {
            let others = self.0.who.roster.nodes();
            let others = others.filter(|node| *node != self.0.who.node);
            others.map(|node| *node.as_bytes()).collect()
        }
    }

    /// The public side of a request's key: this node's own record, or one that enough members have signed.
    pub(super) fn record_of(
        &self,
        state: &State,
        signed: &SignedIntent,
        sharing: Option<&v1::Sharing>,
        shown: Option<&v1::KeyRecord>,
    ) -> Result<PublicKeyPackage, Refusal> {
        let key_id = &signed.intent().key_id;
        if let Some(held) = state.sharings.get(key_id) {
            let epoch = held.lineage.active().epoch().0;
            let epoch = sharing.map_or(epoch, |asked| asked.epoch);
            same_sharing(held, epoch, sharing)?;
            return Ok(held.lineage.active().clone());
        }
        let record =
            shown.ok_or_else(|| Refusal::unknown("the key, whose record was not shown,"))?;
        let package = PublicKeyPackage::decode(&record.package).map_err(Refusal::malformed)?;
        if package.key_id().as_bytes() != key_id {
            return Err(Refusal::malformed("the record is another key's"));
        }
        let who = &self.0.who;
        let said = link::KeyRecord {
            cluster_id: who.cluster.cluster_id.as_str(),
            name: &record.name,
            package: &package,
        };
        let confirmations = record.confirmations.iter().take(MAX_STATEMENTS);
        let signers = confirmations.filter_map(|one| {
            let mut nodes = who.cluster.nodes.iter();
            let node = nodes.find(|node| u32::from(node.index) == one.node)?;
            said.is_signed(&node.identity, &one.signature).then_some(node.index)
        });
        let signers: BTreeSet<u16> = signers.collect();
        let needed = package.params().threshold();
        if signers.len() < usize::from(needed) {
            return Err(refused(
                FailureCode::NotAuthorised,
                format!("{} of {needed} nodes confirm the record of the key", signers.len()),
                "show the confirmations of more of its members",
            ));
        }
        Ok(package)
    }

    /// Reads what other nodes have booked for a request. One bad voucher refuses the call: whoever shows it can leave it out.
    pub(super) fn open_vouchers(
        &self,
        state: &State,
        now: Now,
        signed: &SignedIntent,
        public: &PublicKeyPackage,
        vouchers: &[Bytes],
    ) -> Result<Vec<Voucher>, Refusal> {
        if vouchers.len() > MAX_STATEMENTS {
            return Err(Refusal::malformed("too many vouchers"));
        }
        let digest = signed.digest();
        let open = |bytes: &Bytes| {
            let voucher = Voucher::decode(bytes)
                .ok_or_else(|| Refusal::malformed("a voucher that does not decode"))?;
            let number = self.check_voucher(state, now, &voucher)?;
            let about = voucher.intent == digest
                && voucher.key_id == *public.key_id().as_bytes()
                && voucher.sharing == place_of(public);
            if about {
                Ok(voucher)
            } else {
                Err(refused(
                    FailureCode::Stale,
                    format!("the voucher of node {number} is for another request or sharing"),
                    "ask the node to vouch for this one",
                ))
            }
        };
        vouchers.iter().map(open).collect()
    }

    /// Whether a voucher is by another node that keeps the limits, and fresh. The number of the node.
    fn check_voucher(&self, state: &State, now: Now, voucher: &Voucher) -> Result<u16, Refusal> {
        let who = &self.0.who;
        let node = NodeId::from_bytes(voucher.node_id);
        let digest = voucher.digest(who.cluster.cluster_id.as_str());
        let member = who.roster.get(&node).filter(|_| node != who.node);
        let number = member
            .filter(|member| member.identity.verify(&digest, &voucher.signature))
            .map(|member| member.index.get())
            .ok_or_else(|| Refusal::malformed("a voucher that no other node has signed"))?;
        self.heard_time(node, voucher.given_ms);
        let keepers = state.keepers.at(now.witnessed_ms);
        if !keepers.is_some_and(|keepers| keepers.contains(&number)) {
            return Err(refused(
                FailureCode::Denied,
                format!("node {number} has vouched and keeps no limits"),
                "ask the nodes that the policy names",
            ));
        }
        let age_ms = now.wall_ms.saturating_sub(voucher.given_ms);
        let ahead_ms = voucher.given_ms.saturating_sub(now.wall_ms);
        if age_ms > VOUCHER_MS || ahead_ms > MAX_SKEW_MS {
            return Err(refused(
                FailureCode::Stale,
                format!(
                    "the voucher of node {number} was given at {}, and here it is {}",
                    format_utc(voucher.given_ms),
                    format_utc(now.wall_ms)
                ),
                "ask the node again; if this goes on, set the clocks of both nodes right",
            ));
        }
        // Before this node came back it may have counted on the same bookings for a share that it has forgotten.
        if voucher.given_ms <= self.returned_ms(state, now) {
            return Err(refused(
                FailureCode::Stale,
                format!("the voucher of node {number} is from before this node came back"),
                "ask the node again in a few minutes",
            ));
        }
        Ok(number)
    }

    /// Until when, on the wall clock, something may have happened that this node does not know of; zero if it knows all.
    fn returned_ms(&self, state: &State, now: Now) -> u64 {
        match state.ledger.blind_ms() {
            0 => 0,
            blind_ms => now.on_wall(blind_ms).saturating_add(MAX_SKEW_MS),
        }
    }

    /// Gives this node's word that it has signed no part of a request and never will.
    pub(super) async fn waive(&self, call: &Waive) -> Result<v1::Waiver, Refusal> {
        let signed = SignedIntent::decode(&call.signed_intent).map_err(Refusal::malformed)?;
        let (intent, digest) = (signed.intent(), signed.digest());
        let sharing =
            call.sharing.as_ref().ok_or_else(|| Refusal::malformed("the call names no sharing"))?;
        let row = Row::Waived { intent: digest, expires_ms: intent.expires_ms };
        if let Some(pending) = self.begin_waiver(&signed, &row)? {
            match pending.durable().await {
                // Another call was faster: the row is there.
                Ok(_) | Err(StoreError::Conflict { .. }) => self.state().ledger.record(&row),
                Err(error) => return Err(error.into()),
            }
            self.note_request(Kind::REQUEST, "waived", digest);
        }
        let who = &self.0.who;
        let mut waiver = link::Waiver {
            intent: digest,
            node_id: *who.node.as_bytes(),
            key_id: intent.key_id,
            sharing: (sharing.epoch, sharing.attempt),
            signature: [0; 64],
        };
        let digest = waiver.digest(who.cluster.cluster_id.as_str());
        waiver.signature = who.identity.sign(&digest);
        Ok(v1::Waiver { waiver: waiver.encode().into() })
    }

    /// Stops signing a request, unless this node may have signed it; `None` if that is on disk already.
    fn begin_waiver(&self, signed: &SignedIntent, row: &Row) -> Result<Option<Pending>, Refusal> {
        let (intent, digest) = (signed.intent(), signed.digest());
        let mut state = self.state();
        let now = self.now(&mut state)?;
        if state.ledger.waiver_lasts(&digest) {
            return Ok(None);
        }
        let forgotten = intent.expires_ms.saturating_add(KEEP_MS) <= now.wall_ms
            || intent.created_ms <= self.returned_ms(&state, now)
            || now.forgotten.may_have(intent.created_ms, intent.expires_ms);
        if state.ledger.may_be_signed(&digest) || forgotten {
            let message = "a share for this request may have left";
            let hint = "what is booked for it counts until no window reaches it";
            return Err(refused(FailureCode::Conflict, message, hint));
        }
        if state.intents.get(&digest).is_none() {
            self.check_origin(&state, now, signed)?;
        }
        // A node that loses its store refuses what is older than its return, and relies on times that are not ahead.
        if intent.created_ms > now.wall_ms {
            let message = "by this node's clock the request is not made yet";
            return Err(refused(FailureCode::NotYet, message, "ask again later"));
        }
        if u64::try_from(state.ledger.waivers()).unwrap_or(u64::MAX) >= self.0.limits.live_intents {
            return Err(Refusal::unavailable(
                "too many requests are waived",
                "wait until some have expired, or raise limits.live_intents",
            ));
        }
        self.check_space()?;
        state.ledger.begin_waiver(digest, intent.expires_ms);
        Ok(Some(self.commit(&state, vec![row.append()])))
    }

    /// Forgets what was booked for a request that none of those who could have signed it has signed or will sign.
    pub(super) async fn give_back(&self, call: &GiveBack) -> Result<Kept, Refusal> {
        if call.waivers.len() > MAX_STATEMENTS {
            return Err(Refusal::malformed("too many waivers"));
        }
        let intent = array("intent digest", &call.intent_digest).map_err(Refusal::malformed)?;
        let pending = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            let vouched = match state.ledger.standing(&intent) {
                Standing::Nothing => return Ok(Kept::default()),
                Standing::Stays => {
                    let booked_ms = state.ledger.booked_at(&intent).unwrap_or_default();
                    return Ok(Kept {
                        until_ms: now.on_wall(booked_ms.saturating_add(LONGEST_MS)),
                    });
                }
                Standing::Vouched(vouched) => vouched,
            };
            self.check_waivers(&intent, &vouched, &call.waivers)?;
            let row = Row::GivenBack { intent, number: state.ledger.next_number(&intent) };
            state.ledger.record(&row);
            self.commit(&state, vec![row.append()])
        };
        pending.durable().await?;
        tracing::info!(request = %hex::encode(intent), "what was booked for a request is given back");
        self.note_request(Kind::BOOKING, "given-back", intent);
        Ok(Kept::default())
    }

    /// Whether every member of the sharing that this node vouched for has waived the request.
    fn check_waivers(
        &self,
        intent: &[u8; 32],
        vouched: &Vouched,
        waivers: &[Bytes],
    ) -> Result<(), Refusal> {
        let who = &self.0.who;
        let mut missing = vouched.members.clone();
        for bytes in waivers {
            let waiver = link::Waiver::decode(bytes)
                .ok_or_else(|| Refusal::malformed("a waiver that does not decode"))?;
            let digest = waiver.digest(who.cluster.cluster_id.as_str());
            let member = who.roster.get(&NodeId::from_bytes(waiver.node_id));
            if !member.is_some_and(|member| member.identity.verify(&digest, &waiver.signature)) {
                return Err(Refusal::malformed("a waiver that its node has not signed"));
            }
            let about = waiver.intent == *intent
                && waiver.key_id == vouched.key
                && waiver.sharing == vouched.place;
            if !about {
                return Err(refused(
                    FailureCode::Stale,
                    "a waiver is for another request or sharing",
                    "ask the node to waive this one",
                ));
            }
            missing.remove(&waiver.node_id);
        }
        if missing.is_empty() {
            return Ok(());
        }
        let missing = missing.iter().map(|node| NodeId::from_bytes(*node));
        let missing: Vec<NodeId> = missing.collect();
        Err(refused(
            FailureCode::NotYet,
            format!("{} members have not waived the request", missing.len()),
            "ask them; what is booked stays until then",
        )
        .with_culprits(self.indices(&missing)))
    }

    /// Says what counts on some meters.
    pub(super) fn booked(&self, call: &RoomQuery) -> Result<Booked, Refusal> {
        if call.meters.len() > MAX_METERS {
            return Err(Refusal::malformed("too many meters"));
        }
        let mut state = self.state();
        let now = self.now(&mut state)?;
        let one = |meter: &v1::Meter| {
            let meter = read_meter(Some(meter))?;
            let start = quorate_policy::ledger::window_start(now.wall_ms, meter.window());
            let steps = state.ledger.steps(&meter, now.witnessed(start));
            let sums = steps.into_iter().map(|(at_ms, part)| BookedAt {
                at_ms: now.on_wall(at_ms).min(now.wall_ms),
                part: part.to_be_bytes().to_vec().into(),
            });
            Ok(MeterBooked { sums: sums.collect() })
        };
        let meters = call.meters.iter().map(one);
        let kept_ms = state.keepers.since(self.0.who.index.get(), now.witnessed_ms);
        let since_ms = kept_ms.map_or(now.witnessed_ms, |kept| kept.max(state.ledger.blind_ms()));
        Ok(Booked {
            meters: meters.collect::<Result<_, Refusal>>()?,
            since_ms: match since_ms {
                0 => 0,
                since_ms => now.on_wall(since_ms),
            },
        })
    }
}

fn read_meter(meter: Option<&v1::Meter>) -> Result<Meter, Refusal> {
    let meter = meter.ok_or_else(|| Refusal::malformed("a part without a meter"))?;
    let counted = if meter.requests { Counted::Requests } else { Counted::Amounts };
    Meter::named(&meter.scope, Period::from_ms(meter.window_ms), counted)
        .ok_or_else(|| Refusal::malformed("a meter that no limit can have"))
}

fn read_parts(parts: &[v1::Part]) -> Result<BTreeMap<Meter, Part>, Refusal> {
    if parts.len() > MAX_PARTS {
        return Err(Refusal::malformed("too many parts"));
    }
    let one = |part: &v1::Part| {
        let meter = read_meter(part.meter.as_ref())?;
        let amount = array("part", &part.part).map_err(Refusal::malformed)?;
        Ok((meter, Part::from_be_bytes(amount)))
    };
    parts.iter().map(one).collect()
}
