//! What initiators call their requests: an idempotency key stands for one request for as long as the policy says, whatever a coordinator
//! remembers.
//!
//! A node notes a name before it answers an announcement or gives a share, and refuses every other request under it. A share leaves only if
//! more than half of the nodes that keep the limits are known to have noted the name, so two requests of one name would have an honest node in
//! common. A node that came later than the policy, or has lost its store, does not know the names of before: it counts for nobody until it has
//! copied them from more than half of those that kept the limits before it.
//!
//! ```text
//! names        initiator and key, hashed 32   ->  request 32 | u8 1 if a share of this node may have left
//!              "copied"                       ->  u64be up to when the names of before were copied, witnessed ms
//! 4 | 4 | u16be bucket                                   asks for names, from a bucket of the asked on
//! 4 | 5 | u8 1 if it knows all | u16be next, 0 at the end | list of (name 32 | request 32)
//! ```

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::id::NodeId;
use quorate_policy::intent::SignedIntent;
use quorate_proto::link::Receipt;
use quorate_proto::v1::FailureCode;
use sha2::{Digest as _, Sha256};
use tonic::codegen::Bytes;

use super::handing_on::RECORDS;
use super::intents::{Record, Seen};
use super::{Engine, State};
use crate::clock::Now;
use crate::codec::{Malformed, Reader, Writer};
use crate::failure::Refusal;
use crate::store::{Change, Table};

pub(super) const ASK: u8 = 4;
pub(super) const TELL: u8 = 5;

/// The row that says that all names of before have been copied.
const COPIED: &[u8] = b"copied";
/// What a name stands for on which nodes differ: nothing that there is.
const NOBODY: [u8; 32] = [0; 32];

/// What an initiator calls a request, as 32 bytes: the same for every intent under one idempotency key.
pub(super) fn name_of(signed: &SignedIntent) -> [u8; 32] {
    let intent = signed.intent();
    let named = Writer::new()
        .bytes(b"quorate/request-name/v1")
        .bytes(intent.initiator.as_bytes())
        .bytes(intent.idempotency_key.as_bytes())
        .finish();
    Sha256::digest(named).into()
}

fn bound(request: &[u8; 32], signed: bool) -> Vec<u8> {
    Writer::new().fixed(request).u8(signed.into()).finish()
}

fn read(body: &[u8]) -> Result<([u8; 32], bool), Malformed> {
    let mut reader = Reader::new("name", body);
    let (request, signed) = (reader.array()?, reader.u8()?);
    reader.finish()?;
    Ok((request, signed == 1))
}

/// The name in a row of the log of intents, and what it stands for. Whether a share had left is not in that row, so it may have.
pub(crate) fn of_announcement(body: &[u8]) -> Option<([u8; 32], Vec<u8>)> {
    match Record::decode(body) {
        Ok(Record::Announced(seen)) => Some((seen.name, bound(&seen.intent, true))),
        Ok(Record::Withdrawn(_)) | Err(_) => None,
    }
}

/// Notes the name of a request.
pub(super) fn bind(seen: &Seen, signed: bool) -> Change {
    Change::Put { table: Table::Names, key: seen.name.to_vec(), body: bound(&seen.intent, signed) }
}

/// How far another node has come with telling its names.
#[derive(Clone, Copy, Debug, Default)]
struct Teller {
    /// From which bucket on it is asked next.
    next: u16,
    has_told: bool,
    /// Whether it knows all names itself.
    knows: bool,
}

/// How far this node has come with copying the names of before.
#[derive(Debug, Default)]
pub(crate) struct Copying {
    /// The names of before this moment, witnessed milliseconds.
    before_ms: u64,
    /// Those that kept the limits then.
    tellers: BTreeMap<u16, Teller>,
}

/// Whether enough nodes have told all names that they have. More than half are enough if they know all; where too few do, because their
/// stores were lost as well, all of them together know what is left. Nothing can be learnt of those that are lost for good: once the policy
/// names them no more as `keepers`, the others are enough, unless one of them knows all and the rest is only late.
fn is_told(tellers: &BTreeMap<u16, Teller>, keepers: Option<&BTreeSet<u16>>) -> bool {
    let sure = tellers.values().filter(|teller| teller.has_told && teller.knows).count();
    if sure.saturating_mul(2) > tellers.len() || tellers.values().all(|teller| teller.has_told) {
        return true;
    }
    let is_left = |index: &u16| keepers.is_some_and(|keepers| keepers.contains(index));
    let left = tellers.iter().filter(|(index, _)| is_left(index));
    // More than half of all: otherwise keepers that are only late could be passed over.
    let are_most = left.clone().count().saturating_mul(2) > tellers.len();
    let mut left = left.map(|(_, teller)| teller);
    sure == 0 && are_most && left.all(|teller| teller.has_told)
}

impl Engine {
    /// The request's name, unless another one has it.
    pub(super) fn free_name(
        &self,
        state: &State,
        signed: &SignedIntent,
    ) -> Result<[u8; 32], Refusal> {
        let (name, digest) = (name_of(signed), signed.digest());
        let live = state.intents.conflict(&name, &digest);
        let kept = match live {
            Some(other) => Some((other, state.ledger.may_be_signed(&other))),
            None => match self.0.store.lookup(Table::Names, &name)? {
                Some(body) => Some(read(&body).map_err(Refusal::internal)?),
                None => None,
            },
        };
        let Some((other, may_be_signed)) = kept.filter(|(other, _)| *other != digest) else {
            return Ok(name);
        };
        let left = if may_be_signed {
            "a share of this node for it may have left"
        } else {
            "no share of this node has left for it"
        };
        let message = format!(
            "this idempotency key was used for another intent: request {}; {left}",
            hex::encode(other)
        );
        let hint = quorate_proto::convert::KEY_TAKEN_HINT;
        Err(Refusal::new(FailureCode::Conflict, message, hint))
    }

    /// From when on this node was told of every request itself, witnessed milliseconds: since it keeps the limits, and has its store. `None` if
    /// it does not keep them: others may be signed without its being told.
    fn told_since(&self, state: &State, now: Now) -> Option<u64> {
        let keeps = state.keepers.since(self.0.who.index.get(), now.witnessed_ms)?;
        Some(keeps.max(state.ledger.blind_ms()))
    }

    /// Whether this node knows all names that are remembered.
    pub(super) fn knows_names(&self, state: &State, now: Now) -> bool {
        let Some(since_ms) = self.told_since(state, now) else {
            return false;
        };
        let told_ms = now.witnessed_ms.saturating_sub(since_ms);
        let has_copied = || {
            let copied = self.0.store.lookup(Table::Names, COPIED).ok().flatten();
            let copied = copied.and_then(|row| Some(u64::from_be_bytes(row.try_into().ok()?)));
            copied.is_some_and(|copied_ms| copied_ms >= since_ms)
        };
        since_ms == 0 || told_ms >= state.policies.names_ms(now) || has_copied()
    }

    /// Whether enough nodes have noted the name of a request that `signers` are about to sign.
    ///
    /// # Errors
    /// `NotYet` if not more than half of the keepers are known to.
    pub(super) fn check_noted(
        &self,
        state: &State,
        now: Now,
        digest: &[u8; 32],
        receipts: &[Bytes],
        signers: impl Iterator<Item = NodeId>,
    ) -> Result<(), Refusal> {
        let who = &self.0.who;
        let Some(keepers) = state.keepers.at(now.witnessed_ms) else {
            return Ok(());
        };
        let number = |node: &NodeId| who.roster.index(node).map(|index| index.get());
        let cluster = who.cluster.cluster_id.as_str();
        let noted = receipts.iter().filter_map(|bytes| {
            let receipt = Receipt::decode(bytes).filter(|receipt| receipt.intent == *digest)?;
            let member = who.roster.get(&NodeId::from_bytes(receipt.node_id))?;
            let signed =
                Receipt::digest(cluster, &receipt.intent, &receipt.node_id, receipt.first_seen_ms);
            let is_signed = member.identity.verify(&signed, &receipt.signature);
            is_signed.then(|| member.index.get())
        });
        let signers = signers.filter_map(|node| number(&node));
        let mut known: BTreeSet<u16> = noted.chain(signers).collect();
        if !self.knows_names(state, now) {
            known.remove(&who.index.get());
        }
        let count = known.intersection(keepers).count();
        if count.saturating_mul(2) > keepers.len() {
            return Ok(());
        }
        let message = format!(
            "{count} of {} nodes that keep the limits are known to have noted the request's name; more than half must",
            keepers.len()
        );
        let hint = "announce it to more of them and show their receipts";
        Err(Refusal::new(FailureCode::NotYet, message, hint))
    }

    /// Asks those that kept the limits before this node for the names of then, if it does not know them.
    pub(super) async fn copy_names(&self) -> Result<(), Refusal> {
        let asked = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            // A restored node does not know since when until it is confirmed; what it copied before would count for all time.
            let missing = self.told_since(&state, now).filter(|since_ms| *since_ms < u64::MAX);
            let Some(before_ms) = missing.filter(|_| !self.knows_names(&state, now)) else {
                return Ok(());
            };
            if state.copying.before_ms != before_ms {
                state.copying = Copying { before_ms, tellers: BTreeMap::new() };
            }
            let keepers = state.keepers.at(before_ms.saturating_sub(1)).cloned();
            let keepers = keepers.unwrap_or_default();
            let who = &self.0.who;
            let others = who.roster.by_index();
            let others: BTreeMap<u16, NodeId> = others
                .filter(|(index, node)| keepers.contains(&index.get()) && *node != who.node)
                .map(|(index, node)| (index.get(), node))
                .collect();
            let tellers = &mut state.copying.tellers;
            // A node that has left the cluster tells nothing more.
            tellers.retain(|index, _| others.contains_key(index));
            let asked = others.into_iter().filter_map(|(index, node)| {
                let teller = tellers.entry(index).or_default();
                (!teller.has_told).then_some((node, teller.next))
            });
            asked.collect::<Vec<_>>()
        };
        self.redial();
        for (node, from) in asked {
            self.ask_names(&node, from);
        }
        self.have_copied().await
    }

    /// Asks a node with which a session has begun, if it is one of those whose names are missing.
    pub(super) fn ask_names_again(&self, node: &NodeId) {
        let index = self.0.who.roster.index(node).map(|index| index.get());
        let missing = {
            let mut state = self.state();
            let knows = self.now(&mut state).is_ok_and(|now| self.knows_names(&state, now));
            let teller = index.and_then(|index| state.copying.tellers.get(&index).copied());
            teller.filter(|teller| !knows && !teller.has_told)
        };
        if let Some(teller) = missing {
            self.ask_names(node, teller.next);
        }
    }

    fn ask_names(&self, node: &NodeId, from: u16) {
        let ask = Writer::new().u8(RECORDS).u8(ASK).u16(from).finish();
        self.tell_node(node, &ask);
    }

    /// Tells another node some of the names that are noted here.
    pub(super) fn tell_names(&self, to: NodeId, message: &[u8]) -> Result<(), Refusal> {
        let mut reader = Reader::new("question for names", message);
        let from = reader.u16().map_err(Refusal::malformed)?;
        reader.finish().map_err(Refusal::malformed)?;
        let (page, next) = self.0.store.page(Table::Names, from)?;
        let names = page.iter().filter_map(|(name, body)| {
            let (request, _) = read(body).ok()?;
            (name.len() == request.len()).then(|| [name.as_slice(), &request].concat())
        });
        let names: Vec<Vec<u8>> = names.collect();
        let knows = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            self.knows_names(&state, now)
        };
        let answer = Writer::new()
            .u8(RECORDS)
            .u8(TELL)
            .u8(knows.into())
            .u16(next.unwrap_or_default())
            .list(&names)
            .finish();
        self.tell_node(&to, &answer);
        Ok(())
    }

    /// Notes what another node says, and asks for more until it has told all.
    pub(super) async fn take_names(&self, from: NodeId, message: Vec<u8>) -> Result<(), Refusal> {
        let mut reader = Reader::new("names", &message);
        let (knows, next) = (reader.u8(), reader.u16());
        let (knows, next) =
            (knows.map_err(Refusal::malformed)? == 1, next.map_err(Refusal::malformed)?);
        let names = reader.list().map_err(Refusal::malformed)?;
        reader.finish().map_err(Refusal::malformed)?;
        let Some(number) = self.0.who.roster.index(&from).map(|index| index.get()) else {
            return Ok(());
        };
        let asked = self.state().copying.tellers.get(&number).copied();
        if asked.is_none_or(|asked| asked.has_told || next != 0 && next <= asked.next) {
            return Ok(());
        }
        let mut new = Vec::new();
        for pair in names {
            let (name, request) = pair
                .split_first_chunk::<32>()
                .and_then(|(name, request)| Some((name, <[u8; 32]>::try_from(request).ok()?)))
                .ok_or_else(|| Refusal::malformed("a name that is not 32 bytes"))?;
            let known = self.0.store.lookup(Table::Names, name)?;
            let known = known.map(|body| read(&body)).transpose();
            let request = match known.map_err(Refusal::internal)? {
                None => request,
                Some((known, _)) if known == request || known == NOBODY => continue,
                Some(_) => NOBODY,
            };
            new.push(Change::Put {
                table: Table::Names,
                key: name.to_vec(),
                body: bound(&request, true),
            });
        }
        self.commit_now(new).await?;
        let teller = Teller { next, has_told: next == 0, knows };
        if let Some(asked) = self.state().copying.tellers.get_mut(&number) {
            *asked = teller;
        }
        if next != 0 {
            self.ask_names(&from, next);
            return Ok(());
        }
        self.have_copied().await
    }

    /// Notes that the names of before are here, once enough nodes have told all that they have.
    async fn have_copied(&self) -> Result<(), Refusal> {
        let before_ms = {
            let mut state = self.state();
            let now = self.now(&mut state)?;
            let keepers = state.keepers.at(now.witnessed_ms);
            // It takes both this node's operator and the policy to say that nothing will be heard of a keeper. All others must tell then.
            let lost = state.lost.iter().filter_map(|node| self.0.who.roster.index(node));
            let mut gone: BTreeSet<u16> = lost.map(|index| index.get()).collect();
            gone.retain(|index| keepers.is_some_and(|keepers| !keepers.contains(index)));
            let mut tellers = state.copying.tellers.iter();
            let rest_has_told =
                tellers.all(|(index, teller)| teller.has_told || gone.contains(index));
            if !rest_has_told && !is_told(&state.copying.tellers, keepers) {
                return Ok(());
            }
            state.copying.before_ms
        };
        let copied = Change::Put {
            table: Table::Names,
            key: COPIED.to_vec(),
            body: before_ms.to_be_bytes().to_vec(),
        };
        self.commit_now(vec![copied]).await?;
        tracing::info!("the names of earlier requests are known here now");
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_told_by_more_than_half_or_by_all_that_are_left() {
        let teller = |has_told, knows| Teller { next: 0, has_told, knows };
        let (knows, lost, silent) = (teller(true, true), teller(true, false), teller(false, false));
        let told = |tellers: [Teller; 3], keepers: &[u16]| {
            let keepers = keepers.iter().copied().collect();
            is_told(&(1..).zip(tellers).collect(), Some(&keepers))
        };
        assert!(told([knows, knows, silent], &[1, 2, 3]));
        assert!(!told([knows, silent, silent], &[1, 2, 3]));
        assert!(told([lost, lost, lost], &[1, 2, 3]));
        assert!(!told([lost, lost, silent], &[1, 2, 3]));
        assert!(told([lost, lost, silent], &[1, 2]), "the third is lost for good");
        assert!(!told([lost, silent, silent], &[1, 2]));
        assert!(!told([lost, silent, silent], &[1]), "the others may be late");
        assert!(!told([knows, silent, silent], &[1, 4]), "the others are only late");
        assert!(!told([silent, silent, silent], &[4]));
    }
}
