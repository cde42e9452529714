//! Reshares without proofs of possession. A node starts none, but its store may hold one that an
//! earlier build prepared.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use quorate_core::lineage::Lineage;
use quorate_core::reshare::{Prepared, Resharing, Setup};
use quorate_core::session::{Inbound, Ready, Recipient, Session as _, WriteKind};
use quorate_node_state::id::CeremonyId;
use quorate_node_state::keyring::known_key::{KnownKey, position_of};
use quorate_node_state::keyring::record::{SharingRecord, append_sharing_record};
use quorate_node_state::time::WallTime;
use rand_core::UnwrapErr;
use sha2::{Digest as _, Sha256};
use signer_node::config::Unlock;
use signer_node::seal::{Kind, Label, Owner, Secret};
use signer_node::store::{Change, Store};

use super::*;

/// The result of a reshare that has run outside the nodes.
#[derive(Default)]
struct Outcome {
    /// The record that each participant stores before it signs.
    prepared: BTreeMap<usize, Vec<u8>>,
    certificate: Vec<u8>,
}

impl Cluster {
    /// Returns an ordered reshare of `hot` that has no proofs of possession.
    fn draft_without_proofs(&self, wish: &Wish) -> (v1::StartReshare, Request) {
        let (call, _) = self.draft("hot", wish);
        let order = SignedStatement::decode(&call.statements[0]).unwrap();
        let Statement::Reshare(order) = order.statement() else { panic!("no reshare") };
        let request = ordered(&order.plan, "hot", &self.keys["hot"], wish.attempt, &self.roster);
        let request = request.unwrap();
        (v1::StartReshare { request: request.encode().into(), ..call }, request)
    }

    /// Leaves a first reshare of `hot` prepared in the store of every participant, as an earlier
    /// build did. Returns its certificate, which no node has yet.
    pub(super) async fn prepare_without_proofs(&mut self, wish: &Wish) -> Vec<u8> {
        let (_, request) = self.draft_without_proofs(wish);
        let outcome = self.run_outside(wish, &request);
        let chain = self.chain(wish.dealers[0], "hot").await;
        for (node, prepared) in &outcome.prepared {
            self.stop(*node).await;
            self.store_prepared(*node, prepared, &chain).await;
            self.start(*node).await.unwrap();
        }
        outcome.certificate
    }

    /// Runs a reshare with the nodes' secrets.
    fn run_outside(&self, wish: &Wish, request: &Request) -> Outcome {
        let (epoch, attempt) = position_of(request.active());
        let label = Label::new(Kind::Share, self.key_id("hot"), epoch, attempt);
        let mut sessions = BTreeMap::new();
        let mut steps = VecDeque::new();
        for node in wish.participants() {
            let share = wish.dealers.contains(&node).then(|| {
                let (contents, vault) = self.steal(node);
                Arc::new(vault.open_share(&label, contents.sealed(&label).unwrap()).unwrap())
            });
            let me = self.id(node);
            let setup = Setup { request: request.clone(), me, share, pairs: BTreeMap::new() };
            let rng = &mut UnwrapErr(getrandom::SysRng);
            let (session, step) =
                Resharing::start(setup, self.identity(node), rng, 0, HOUR).unwrap();
            sessions.insert(node, session);
            steps.push_back((node, step));
        }

        let mut outcome = Outcome::default();
        while let Some((sender, step)) = steps.pop_front() {
            let effects = match step.split() {
                Ready::Now(effects) => effects,
                Ready::AfterWrite(write, held) => {
                    if write.kind() == WriteKind::Share {
                        outcome.prepared.insert(sender, write.bytes().to_vec());
                    }
                    held.release(write.stored()).unwrap()
                }
            };
            if let Some(output) = effects.output {
                outcome.certificate = output.certificate.encode();
            }
            for message in effects.send {
                for (node, session) in sessions.iter_mut().filter(|(node, _)| **node != sender) {
                    if [Recipient::Everyone, Recipient::One(self.id(*node))].contains(&message.to) {
                        let inbound =
                            Inbound { from: self.id(sender), bytes: message.bytes.clone() };
                        steps.push_back((*node, session.handle(inbound, 0).unwrap()));
                    }
                    while session.deadline_ms() == Some(0) {
                        steps.push_back((*node, session.tick(0).unwrap()));
                    }
                }
            }
        }
        outcome
    }

    /// Writes the rows of a prepared sharing to the store of a stopped node.
    async fn store_prepared(&self, node: usize, bytes: &[u8], chain: &v1::Chain) {
        let me = self.id(node);
        let secret = Secret::read(&Unlock::KeyFile(self.home(node).join("store.key"))).unwrap();
        let owner = Owner::new("c-01", *me.as_bytes());
        let open = || Store::open(&self.config(node).store, &secret, owner.clone()).ok();
        let (store, contents, vault) = wait_for(open).await.unwrap();

        let prepared = Prepared::dangerous_from_bytes(bytes).unwrap();
        let request = prepared.request();
        let lineage_label = Label::new(Kind::Lineage, self.key_id("hot"), 0, 0);
        let known = contents.sealed(&lineage_label);
        let mut lineage = match known {
            Some(sealed) => Lineage::decode(&vault.open(&lineage_label, sealed).unwrap()).unwrap(),
            None => Lineage::adopt(request.active().clone(), Vec::new(), &me).unwrap(),
        };
        lineage.prepare(prepared.sharing(), request, &me, prepared.holds_share()).unwrap();
        let sealed_lineage = vault.seal(&lineage_label, &lineage.encode()).unwrap();
        let lineage_digest = Sha256::digest(&sealed_lineage).into();
        let mut changes = vec![Change::Seal { label: lineage_label, record: sealed_lineage }];

        if known.is_none() {
            let generation = CeremonyId::read(&chain.key_request).unwrap();
            let parts = chain.base_parts.iter().map(|part| part.to_vec()).collect();
            let now = WallTime::from_ms(self.now());
            let key =
                KnownKey::new(chain.name.clone(), generation, Vec::new(), parts, lineage, now);
            changes.push(key.known_row(lineage_digest));
        }

        let (epoch, attempt) = position_of(prepared.package());
        let label = Label::new(Kind::Prepared, self.key_id("hot"), epoch, attempt);
        let record = vault.seal(&label, bytes).unwrap();
        changes.push(append_sharing_record(&SharingRecord::Prepared {
            key: request.key_id(),
            position: (epoch, attempt),
            sharing: prepared.sharing().id,
            request: CeremonyId::from_bytes(request.digest()),
            holds: prepared.holds_share(),
            part: prepared.own_part().to_vec(),
            sealed: Sha256::digest(&record).into(),
            lineage: lineage_digest,
        }));
        changes.push(Change::Seal { label, record });
        store.commit(changes, contents.mark.unwrap()).durable().await.unwrap();
        store.close().await;
    }
}

#[tokio::test]
async fn a_reshare_without_proofs_is_refused() {
    let (cluster, _) = ready(3).await;
    let (call, _) = cluster.draft_without_proofs(&Wish::refresh(&[0, 1, 2]));
    assert_eq!(code(cluster.begin(0, &call).await), FailureCode::Version);
}

#[tokio::test]
async fn a_stored_reshare_without_proofs_is_completed_from_its_votes() {
    let (mut cluster, policy) = ready(3).await;
    let nodes = [0, 1, 2];
    cluster.prepare_without_proofs(&Wish::refresh(&nodes)).await;

    let vote = |node| cluster.key_state(node, "hot").prepared.remove(0).part;
    let call = v1::Activate {
        key_id: cluster.key_id("hot").to_vec().into(),
        epoch: 1,
        attempt: 1,
        parts: vec![vote(1), vote(2)],
        ..v1::Activate::default()
    };
    let Ok(Answer::ReshareProgress(made)) = cluster.call(0, Call::Activate(call)).await else {
        panic!("no certificate")
    };
    for node in [1, 2] {
        assert!(cluster.activate(node, "hot", &made.certificate).await.unwrap().holds);
    }
    cluster.follow(0, "hot").await;
    cluster.every_quorum_signs(&policy, &nodes, 2).await;
}

#[tokio::test]
async fn a_stored_reshare_without_proofs_is_superseded_by_the_next_attempt() {
    let (mut cluster, policy) = ready(3).await;
    let nodes = [0, 1, 2];
    cluster.prepare_without_proofs(&Wish::refresh(&nodes)).await;

    cluster.reshare("hot", &Wish { attempt: 2, ..Wish::refresh(&nodes) }).await;
    cluster.every_quorum_signs(&policy, &nodes, 2).await;
}
