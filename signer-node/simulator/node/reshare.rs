//! Reshares at a node: admission, certification, and activation of a new sharing.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::Error;
use quorate_core::id::{KeyId, NodeId};
use quorate_core::keys::KeyShare;
use quorate_core::lineage::{Learned, Lineage, LineageRefusal, Sharing};
use quorate_core::reshare::{self, Certificate, Output, Prepared, Request, Setup};
use quorate_core::session::{Effects, Held, Ready, Step, Write, WriteKind};
use quorate_node_state::id::CeremonyId;
use zeroize::Zeroizing;

use super::{AfterSync, Context, Key, Memory, Node, ProtocolOutput, ROUND_MS, Session};
use crate::simulator::bug::Bug;
use crate::simulator::disk::{Change, DiskImage, Table};
use crate::simulator::memo;
use crate::simulator::wire::{Address, Body, ReshareCall, RunKind, RunName, short};

/// Returns the row key of a prepared or active sharing.
pub(crate) fn row_of(key: &KeyId, sharing: &Sharing) -> Vec<u8> {
    let mut row = key.as_bytes().to_vec();
    row.extend(sharing.epoch.0.to_be_bytes());
    row.extend(sharing.attempt.0.to_be_bytes());
    row.extend(sharing.id.as_bytes());
    row
}

/// Encodes a lineage row: the key generation request and the lineage.
pub(super) fn encode_lineage(request: &[u8], lineage: &Lineage) -> Vec<u8> {
    [request, &lineage.encode()].concat()
}

/// Reads the prepared state of a sharing from a disk.
pub(crate) fn prepared(image: &DiskImage, key: &KeyId, sharing: &Sharing) -> Option<Rc<Prepared>> {
    let bytes = image.get(Table::Shares, &row_of(key, sharing))?;
    Some(memo::prepared(bytes))
}

/// Returns the share of a lineage's active sharing, if a reshare created that sharing.
pub(crate) fn active_share(image: &DiskImage, lineage: &Lineage) -> Option<Arc<KeyShare>> {
    let certificate = lineage.chain().last()?;
    let row = row_of(&lineage.key_id(), &lineage.sharing());
    memo::share(image.get(Table::Shares, &row)?, certificate)
}

impl Node {
    pub(super) fn on_reshare(&mut self, call: &ReshareCall, context: &mut Context<'_>) {
        let asked = memo::request(&call.request).expect("a request of the coordinator");
        let (request, digest) = &*asked;
        let name =
            RunName { kind: RunKind::Reshare, request: *digest, attempt: request.attempt().0 };
        if let Err(why) = self.begin_reshare(call, request, name, context) {
            context.tell(Body::Failed { run: name, why });
        }
    }

    fn begin_reshare(
        &mut self,
        call: &ReshareCall,
        request: &Request,
        name: RunName,
        context: &mut Context<'_>,
    ) -> Result<(), String> {
        let key_id = request.key_id();
        match context.orders.get(&name.request) {
            None if self.bug == Bug::IgnoresApprovals => {}
            None => return Err("no operator has approved it".to_owned()),
            // The IDs of the sessions that this node joined were lost, so it may already have
            // joined this one.
            Some(issued) if *issued <= self.lost_ms && self.bug != Bug::JoinsAgain => {
                return Err("this was approved before the disk was lost".to_owned());
            }
            Some(_) => {}
        }
        if self.memory().runs.contains_key(&name) {
            return Ok(());
        }
        let me = self.id;
        if let Entry::Vacant(place) = self.memory().keys.entry(key_id) {
            let base = memo::package(&call.base).ok_or("invalid public key package")?;
            let chain: Result<Vec<Certificate>, String> =
                call.chain.iter().map(|bytes| memo::certificate(bytes)).collect();
            let lineage = Lineage::adopt(base, chain?, &me).map_err(|error| error.to_string())?;
            place.insert(Key::new(CeremonyId::from_bytes([0; 32]), lineage, None));
        }
        let now = self.clock(context);
        let (identity, pairs) = (Arc::clone(&self.identity), self.pairs.statuses(&me));
        let memory = self.memory.as_mut().expect("a running node");
        let is_unconfirmed = memory.is_unconfirmed(&key_id);
        let key = memory.keys.get_mut(&key_id).expect("inserted above");
        if let Some((sharing, part)) = key.prepared.get(&name.request) {
            let row = row_of(&key_id, sharing);
            if self.disk.synced().has(Table::Shares, &row) {
                context.tell(Body::ResharePart { digest: name.request, part: part.clone() });
            }
            return Ok(());
        }
        if let Err(refusal) = key.lineage.admit(request, &me)
            && !self.bug.ignores_refusal(&refusal)
        {
            self.report_sharing(key_id, context);
            return Err(refusal.to_string());
        }
        let share = match (&key.share, request.is_dealer(&me)) {
            (_, false) => None,
            (Some(share), true) if !is_unconfirmed => Some(Arc::clone(share)),
            _ => return Err("no share to deal".to_owned()),
        };
        let members: Vec<usize> = self.cluster.places(request.participants()).into_iter().collect();
        let place = (key_id, (request.epoch(), request.attempt()));
        let setup = Setup { request: request.clone(), me, share, pairs };
        let started = reshare::Resharing::start(setup, identity, &mut memory.rng, now, ROUND_MS);
        let (session, step) = started.map_err(|error| error.to_string())?;
        self.enter(name, Session::Reshare(Box::new(session)), members, Some(place));
        self.take(name, Ok::<_, Error>(step), context);
        self.drain(name, context);
        Ok(())
    }

    /// Returns the changes to write before the next step of a reshare.
    pub(super) fn reshare_changes(
        &mut self,
        name: &RunName,
        write: &Write,
    ) -> Result<Vec<Change>, String> {
        let me = self.id;
        match write.kind() {
            WriteKind::Share => {
                let prepared = memo::prepared(write.bytes());
                let (sharing, request) = (prepared.sharing(), prepared.request().clone());
                let bug = self.bug;
                let key = self.key(&request.key_id()).ok_or("no such key")?;
                let done = key.lineage.prepare(sharing, &request, &me, prepared.holds_share());
                if let Err(refusal) = done
                    && !bug.ignores_refusal(&refusal)
                {
                    return Err(refusal.to_string());
                }
                let part = prepared.own_part().to_vec();
                key.prepared.insert(name.request, (sharing, part));
                let row = row_of(&request.key_id(), &sharing);
                let mut changes =
                    vec![Change::Put(Table::Shares, row, write.bytes().to_vec()), key.change()];
                if bug == Bug::ErasesEarly {
                    let old = row_of(&request.key_id(), &key.lineage.sharing());
                    changes.push(Change::Erase(Table::Shares, old));
                    changes.push(Change::Erase(Table::Pending, key.request.as_bytes().to_vec()));
                }
                Ok(changes)
            }
            WriteKind::Certificate => {
                let certificate =
                    memo::certificate(write.bytes()).expect("this session's certificate decodes");
                self.learn(certificate).map_err(|refusal| refusal.to_string())
            }
            _ => Ok(vec![Change::Append(Table::Replay, write.bytes().to_vec(), Vec::new())]),
        }
    }

    fn key(&mut self, key: &KeyId) -> Option<&mut Key> {
        self.memory().keys.get_mut(key)
    }

    /// Applies a certificate in memory; after an activation the old share is no longer dealt. Returns
    /// the changes that make this durable.
    fn learn(&mut self, certificate: Certificate) -> Result<Vec<Change>, LineageRefusal> {
        let (me, bug) = (self.id, self.bug);
        let key_id = certificate.request().key_id();
        let Some(key) = self.memory().keys.get_mut(&key_id) else {
            return Ok(Vec::new());
        };
        if bug == Bug::MovesDown
            && certificate.sharing().epoch_and_attempt() < key.lineage.sharing().epoch_and_attempt()
        {
            return Ok(key.move_down(&certificate, &me));
        }
        let activation = match key.lineage.learn(certificate, &me)? {
            Learned::Activated(activation) => activation,
            Learned::Noted => return Ok(vec![key.change()]),
            Learned::Known | Learned::Behind => return Ok(Vec::new()),
        };
        key.share = None;
        let now_active = key.lineage.sharing().epoch_and_attempt();
        key.prepared.retain(|_, (sharing, _)| sharing.epoch_and_attempt() > now_active);
        let mut changes = vec![key.change()];
        for old in &activation.erase {
            if old.epoch_and_attempt() == (quorate_core::id::Epoch(0), quorate_core::id::Attempt(0))
            {
                changes.push(Change::Erase(Table::Pending, key.request.as_bytes().to_vec()));
            }
            changes.push(Change::Erase(Table::Shares, row_of(&key_id, old)));
        }
        Ok(changes)
    }

    /// Starts using the active sharing's share, now that the sharing is durable.
    pub(super) fn use_active_share(&mut self, key_id: KeyId, context: &mut Context<'_>) {
        let memory = self.memory.as_mut().expect("a running node");
        let Some(key) = memory.keys.get_mut(&key_id) else {
            return;
        };
        let image = self.disk.synced();
        let stored = image.get(Table::Lineage, key_id.as_bytes()).map(memo::lineage);
        let is_newest = stored.is_some_and(|stored| stored.1.sharing() == key.lineage.sharing());
        if is_newest
            && key
                .share
                .as_ref()
                .is_none_or(|share| Sharing::of(share.public()) != key.lineage.sharing())
        {
            key.share = active_share(image, &key.lineage);
            let now = key.lineage.sharing();
            let holds = if key.share.is_some() { "" } else { ", without a share" };
            context.say(format!("{now} of key {} is active{holds}", short(key_id.as_bytes())));
            let certificate =
                key.lineage.chain().last().map(Certificate::encode).unwrap_or_default();
            let chain = key.lineage.chain();
            let everybody: BTreeSet<usize> = chain
                .last()
                .map(|last| {
                    let request = last.request();
                    let old = request.active().nodes().values().copied();
                    self.cluster.places(old.chain(request.roster().nodes()))
                })
                .unwrap_or_default();
            for to in everybody.into_iter().filter(|to| *to != self.place) {
                let body = Body::Activate { key: key_id, certificate: certificate.clone() };
                context.out.push(super::NodeEffect::Send(Address::Node(to), body));
            }
        }
        self.report_sharing(key_id, context);
    }

    /// Reports the active sharing to the coordinator.
    pub(super) fn report_sharing(&mut self, key_id: KeyId, context: &mut Context<'_>) {
        let is_unconfirmed = self.memory().is_unconfirmed(&key_id);
        let Some(key) = self.memory().keys.get(&key_id) else {
            context.tell(Body::Standing {
                key: key_id,
                place: None,
                holds: false,
                certificate: Vec::new(),
            });
            return;
        };
        let now = key.lineage.sharing();
        context.tell(Body::Standing {
            key: key_id,
            place: Some((now.epoch.0, now.attempt.0)),
            holds: key.lineage.holds_active() && !is_unconfirmed,
            certificate: key.lineage.chain().last().map(Certificate::encode).unwrap_or_default(),
        });
    }

    pub(super) fn on_activate(&mut self, key: KeyId, bytes: &[u8], context: &mut Context<'_>) {
        let chain = self.memory().keys.get(&key).map(|key| key.lineage.chain());
        let is_known =
            chain.is_none_or(|chain| chain.last().is_some_and(|last| last.encode() == bytes));
        if is_known {
            return self.report_sharing(key, context);
        }
        match memo::certificate(bytes) {
            Ok(certificate) => self.move_up(key, certificate, context),
            Err(error) => context.say(format!("a certificate is refused: {error}")),
        }
    }

    /// Completes a prepared sharing with the certificate parts from the coordinator.
    pub(super) fn on_reshare_parts(
        &mut self,
        key_id: KeyId,
        sharing: &Sharing,
        parts: &[Vec<u8>],
        context: &mut Context<'_>,
    ) {
        let row = row_of(&key_id, sharing);
        let Some(bytes) = self.disk.synced().get(Table::Shares, &row) else {
            return self.report_sharing(key_id, context);
        };
        let prepared = Prepared::dangerous_from_bytes(bytes).expect("a stored row decodes");
        let active = self.memory().keys.get(&key_id).map(|key| key.lineage.sharing());
        if active.is_some_and(|active| active.epoch_and_attempt() >= sharing.epoch_and_attempt()) {
            return self.report_sharing(key_id, context);
        }
        match prepared.finish(parts) {
            Ok(output) => self.move_up(key_id, output.certificate, context),
            Err(error) => context.say(format!("parts are refused: {error}")),
        }
    }

    fn move_up(&mut self, key: KeyId, certificate: Certificate, context: &mut Context<'_>) {
        let write = Write::new(WriteKind::Certificate, Zeroizing::new(certificate.encode()));
        match self.learn(certificate) {
            Ok(changes) if changes.is_empty() => self.report_sharing(key, context),
            Ok(changes) => {
                let effects = Effects { send: Vec::new(), output: Some(key) };
                if let Ready::AfterWrite(write, held) = Step::after(write, effects).split() {
                    self.submit(changes, Some(write), AfterSync::Moved(Box::new(held)));
                }
            }
            Err(refusal) => context.say(format!("a certificate is refused: {refusal}")),
        }
    }

    /// Sends the coordinator this node's parts of certificates that are still incomplete here.
    pub(super) fn report_prepared(&mut self, context: &mut Context<'_>) {
        let keys: Vec<KeyId> = self.memory().keys.keys().copied().collect();
        let memory = self.memory.as_ref().expect("a running node");
        for (id, key) in &memory.keys {
            for (digest, (sharing, part)) in &key.prepared {
                // A part is not reported before its share is durable.
                if self.disk.synced().has(Table::Shares, &row_of(id, sharing)) {
                    context.tell(Body::ResharePart { digest: *digest, part: part.clone() });
                }
            }
        }
        for key in keys {
            self.report_sharing(key, context);
        }
    }
}

impl Key {
    /// Reverts to an earlier sharing. Only nodes with a deliberate bug do this.
    fn move_down(&mut self, certificate: &Certificate, me: &NodeId) -> Vec<Change> {
        let mut chain = self.lineage.chain().to_vec();
        let known = chain.iter().position(|one| one == certificate);
        chain.truncate(known.map_or(0, |at| at + 1));
        let base = self.lineage.base().clone();
        self.lineage = Lineage::adopt(base, chain, me).expect("a part of its own history");
        self.share = None;
        vec![self.change()]
    }

    /// Returns the change that stores the lineage.
    pub(super) fn change(&self) -> Change {
        let key = self.lineage.key_id().as_bytes().to_vec();
        Change::Put(Table::Lineage, key, encode_lineage(self.request.as_bytes(), &self.lineage))
    }
}

impl ProtocolOutput for Output {
    fn wait(name: RunName, held: Held<Effects<Self>>) -> AfterSync {
        AfterSync::Reshare(name, Box::new(held))
    }

    fn arrive(self, node: &mut Node, _name: RunName, context: &mut Context<'_>) {
        let key = self.certificate.request().key_id();
        node.use_active_share(key, context);
    }
}

/// Loads the keys that have a stored lineage.
pub(super) fn load(image: &DiskImage, memory: &mut Memory) {
    for (key_id, row) in image.rows(Table::Lineage) {
        let key_id = KeyId::from_bytes(key_id.try_into().expect("32 bytes"));
        let (request, lineage) = (*memo::lineage(row)).clone();
        let first = memory.keys.remove(&key_id).and_then(|key| key.share);
        let is_first = lineage.chain().is_empty();
        let share = if is_first { first } else { active_share(image, &lineage) };
        let share = share.filter(|_| lineage.holds_active());
        memory.keys.insert(key_id, Key::new(request, lineage, share));
    }
    for (row, bytes) in image.rows(Table::Shares) {
        let prepared = memo::prepared(bytes);
        let key_id = KeyId::from_bytes(row[..32].try_into().expect("32 bytes"));
        let Some(key) = memory.keys.get_mut(&key_id) else {
            continue;
        };
        if prepared.sharing().epoch_and_attempt() > key.lineage.sharing().epoch_and_attempt() {
            let digest = CeremonyId::from_bytes(prepared.request().digest());
            let part = prepared.own_part().to_vec();
            key.prepared.insert(digest, (prepared.sharing(), part));
        }
    }
}
