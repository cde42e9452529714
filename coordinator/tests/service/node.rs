//! A scripted node. Its cryptography is real; the test chooses its behaviour.

use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use prost::bytes::Bytes;
use quorate_cluster_testkit::cluster::now_ms;
use quorate_core::{
    frost::{self, Package, Pool, SignatureShare, SigningRequest, Tweak, wire},
    id::{Attempt, Purpose, RequestId},
    identity::IdentityKey,
    keys::{KeyShare, PublicKeyPackage},
    roster::{Member, Roster},
};
use quorate_policy::{intent::SignedIntent, payload::transaction_of};
use quorate_proto::{
    cause::Cause,
    frames::{Answer, Call},
    link::{FirstSeenAcknowledgement, hello_digest},
    non_signing::NonSigningSubject,
    v1::{
        self, Ballot, CoordinatorFrame, CopyPage, Failure, FailureCode, NodeFrame, TransferHistory,
        coordinator_frame, node_frame, node_link_client::NodeLinkClient, node_query, node_reply,
        transfer_call,
    },
    versions::{GREETING, Versions},
};
use quorate_testkit::wait::Deadline;
use quorate_testkit::wait::eventually;
use quorate_tls::identity::Role;
use rand_core::UnwrapErr;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use super::{
    cluster::{Cluster, Running},
    quota::{QuotaLedger, prove},
};

/// The protocol version of every scripted node's link.
pub(crate) const VERSION: u32 = Versions::OURS.highest();

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Script {
    Honest,
    /// Honest, and reports that it follows the policy with this hash.
    ReportsPolicy([u8; 32]),
    /// Honest, and refuses a freeze because it has been lifted.
    Thawed,
    /// Sends shares that are wrong.
    Lies,
    /// Sends shares in a later version of the protocol.
    SpeaksLater,
    /// Refuses every signature.
    Refuses(FailureCode),
    /// Answers only heartbeats and announcements.
    Silent,
    /// Gives commitments, and then no share.
    Stalls,
    /// Honest, but takes a second for each share.
    Slow,
    /// Honest, and holds quota of the policy's limit. The other behaviours prove whatever
    /// they are asked to reserve, and refuse other calls about quota.
    Keeps,
    /// The same, but refuses every signature.
    KeepsAndRefuses(FailureCode),
    /// The same, but its reservation proofs are not signed.
    KeepsAndForges,
    /// The same, but hangs at a request to reserve more than nothing until it gets another script.
    KeepsAndHangs,
}

impl Script {
    const fn keeps(self) -> bool {
        matches!(
            self,
            Self::Keeps | Self::KeepsAndRefuses(_) | Self::KeepsAndForges | Self::KeepsAndHangs
        )
    }
}

/// A node's behaviour in key generations.
#[derive(Clone, Debug)]
pub(crate) struct Generation {
    /// Its part of the certificate, if it sends it at once.
    pub(crate) part: Vec<u8>,
    pub(crate) gives_part: bool,
    pub(crate) aborts: bool,
    /// The encoded package and the key, once it has the whole certificate.
    pub(crate) package: Vec<u8>,
    /// The generation it takes part in.
    pub(crate) request_id: Option<Vec<u8>>,
    /// The generation's participants.
    pub(crate) nodes: Vec<u32>,
    pub(crate) active: bool,
    /// Whether it reports the key as imported.
    pub(crate) imported: bool,
    /// Whether the coordinator has stopped its session.
    pub(crate) stopped: bool,
}

/// A connected scripted node.
pub(crate) struct Node {
    script: Arc<Mutex<Script>>,
    /// The number of signature shares requested from it.
    pub(crate) asked: Arc<AtomicUsize>,
    /// The number of intents announced to it.
    pub(crate) announced: Arc<AtomicUsize>,
    /// Its quota reservations, which a test can carry over to a new connection.
    pub(crate) books: Arc<Mutex<QuotaLedger>>,
    task: tokio::task::JoinHandle<()>,
}

struct Actor {
    index: u16,
    identity: Arc<IdentityKey>,
    share: Arc<KeyShare>,
    roster: Roster,
    boot_id: [u8; 16],
    /// The digest of the governance records that the coordinator had when the node connected.
    records: Bytes,
    /// The latest signing call that presented its request.
    presented: v1::Sign,
    generation: Arc<Mutex<Option<Generation>>>,
    pool: Pool,
    script: Arc<Mutex<Script>>,
    asked: Arc<AtomicUsize>,
    announced: Arc<AtomicUsize>,
    books: Arc<Mutex<QuotaLedger>>,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(crate) fn roster(cluster: &Cluster) -> Roster {
    let members = cluster.shares.iter().zip(&cluster.identities).map(|(share, identity)| Member {
        index: share.index(),
        identity: identity.public(),
        exchange: quorate_core::identity::ExchangeKey::generate(&mut UnwrapErr(getrandom::SysRng))
            .public(),
    });
    Roster::new(members).expect("valid")
}

/// Builds the hello of node `index`.
pub(crate) fn hello(cluster: &Cluster, index: u16, boot_id: [u8; 16]) -> v1::Hello {
    let identity = &cluster.identities[usize::from(index) - 1];
    v1::Hello {
        cluster_id: "c-test".into(),
        node_id: identity.public().node_id().as_bytes().to_vec().into(),
        index: index.into(),
        boot_id: boot_id.to_vec().into(),
        software: "test".into(),
        lowest_version: VERSION,
        highest_version: VERSION,
    }
}

/// Runs the handshake as node `index`, signing with `identity`. Returns the coordinator's later
/// frames as a stream.
pub(crate) async fn greet(
    cluster: &Cluster,
    running: &Running,
    index: u16,
    identity: &IdentityKey,
    boot_id: [u8; 16],
) -> Result<(mpsc::Sender<NodeFrame>, Streaming<CoordinatorFrame>), tonic::Status> {
    let hello = hello(cluster, index, boot_id);
    let (_, out, stream) = greet_with(cluster, running, identity, hello).await?;
    Ok((out, stream))
}

/// Runs the handshake with this hello, and also returns the coordinator's first answer.
pub(crate) async fn greet_with(
    cluster: &Cluster,
    running: &Running,
    identity: &IdentityKey,
    hello: v1::Hello,
) -> Result<(v1::Challenge, mpsc::Sender<NodeFrame>, Streaming<CoordinatorFrame>), tonic::Status> {
    let index = u16::try_from(hello.index).expect("small");
    let node: [u8; 32] = hello.node_id.as_ref().try_into().expect("32 bytes");
    let boot_id: [u8; 16] = hello.boot_id.as_ref().try_into().expect("16 bytes");
    let mut client = NodeLinkClient::new(cluster.channel(Role::Node(index), running).await);
    let (out, outgoing) = mpsc::channel(256);
    let frame = |body| NodeFrame::new(GREETING, 0, Answer::Body(body));
    out.send(frame(node_frame::Body::Hello(hello))).await.expect("open");
    let mut stream = client.link(ReceiverStream::new(outgoing)).await?.into_inner();
    let first = stream.message().await?.expect("a challenge");
    let Some(coordinator_frame::Body::Challenge(challenge)) = first.body else {
        panic!("no challenge: {first:?}")
    };
    let nonce = challenge.nonce.as_ref().try_into().expect("32 bytes");
    let signature = identity.sign(&hello_digest("c-test", &node, &boot_id, &nonce));
    let proof = v1::HelloProof { signature: signature.to_vec().into() };
    out.send(frame(node_frame::Body::HelloProof(proof))).await.expect("open");
    Ok((challenge, out, stream))
}

impl Node {
    pub(crate) async fn connect(
        cluster: &Cluster,
        running: &Running,
        index: u16,
        script: Script,
    ) -> Self {
        Self::connect_with(cluster, running, index, script, Arc::default()).await
    }

    pub(crate) async fn connect_with(
        cluster: &Cluster,
        running: &Running,
        index: u16,
        script: Script,
        generation: Arc<Mutex<Option<Generation>>>,
    ) -> Self {
        let books = Arc::default();
        Self::connect_as(cluster, running, index, script, (generation, books)).await
    }

    /// Connects with these quota reservations.
    pub(crate) async fn connect_as(
        cluster: &Cluster,
        running: &Running,
        index: u16,
        script: Script,
        (generation, books): (Arc<Mutex<Option<Generation>>>, Arc<Mutex<QuotaLedger>>),
    ) -> Self {
        let position = usize::from(index) - 1;
        let mut boot_id = [0; 16];
        getrandom::fill(&mut boot_id).expect("random");
        let identity = Arc::clone(&cluster.identities[position]);
        let info = cluster.client(running).await.get_cluster(v1::ClusterQuery {}).await;
        let records = info.expect("answers").into_inner().records;
        let (out, stream) =
            greet(cluster, running, index, &identity, boot_id).await.expect("greets");
        let script = Arc::new(Mutex::new(script));
        let (asked, announced) = (Arc::default(), Arc::default());
        let actor = Actor {
            index,
            identity,
            share: Arc::clone(&cluster.shares[position]),
            roster: roster(cluster),
            boot_id,
            records,
            presented: v1::Sign::default(),
            generation,
            pool: Pool::new(),
            script: Arc::clone(&script),
            asked: Arc::clone(&asked),
            announced: Arc::clone(&announced),
            books: Arc::clone(&books),
        };
        let task = tokio::spawn(actor.run(out, stream));
        Self { script, asked, announced, books, task }
    }

    pub(crate) fn play(&self, script: Script) {
        *self.script.lock() = script;
    }

    pub(crate) fn times_asked(&self) -> usize {
        self.asked.load(Ordering::Relaxed)
    }
}

/// Connects all three nodes, and waits until the coordinator has their status and reservations.
pub(crate) async fn connect_all(
    cluster: &Cluster,
    running: &Running,
    scripts: [Script; 3],
) -> Vec<Node> {
    let mut nodes = Vec::new();
    for (index, script) in (1..).zip(scripts) {
        nodes.push(Node::connect(cluster, running, index, script).await);
    }
    for (node, script) in nodes.iter().zip(scripts) {
        let has_told = || !script.keeps() || node.books.lock().has_told;
        eventually("the question about bookings", has_told).await;
    }
    wait_connected(cluster, running, 3).await;
    nodes
}

/// Waits until this many nodes are connected and none looks far because of a slow first heartbeat,
/// which would exclude it from signing.
pub(crate) async fn wait_connected(cluster: &Cluster, running: &Running, count: usize) {
    let mut client = cluster.client(running).await;
    let deadline = Deadline::start();
    loop {
        let info = client.get_cluster(v1::ClusterQuery {}).await.expect("answers").into_inner();
        let is_up = |node: &&v1::NodeInfo| node.connected && node.status.is_some();
        let up = info.nodes.iter().filter(is_up);
        let rtts_us: Vec<u64> = up.map(|node| node.rtt_us).collect();
        let far_us = rtts_us.iter().min().map_or(0, |least| least * 4 + 100_000);
        if rtts_us.len() == count && rtts_us.iter().all(|rtt_us| *rtt_us <= far_us) {
            return;
        }
        deadline.pause(&format!("{count} nodes did not connect")).await;
    }
}

/// Builds a frame that answers no call.
pub(crate) fn unsolicited(body: node_frame::Body) -> NodeFrame {
    NodeFrame::new(VERSION, 0, Answer::Body(body))
}

pub(crate) fn refuse(code: FailureCode, cause: Cause) -> Answer {
    Answer::Refusal(Box::new(Failure::new(code, "scripted refusal")), cause)
}

/// Answers a query as a node that holds no policy version and no copies of transfers.
pub(crate) fn answer_query(query: &node_query::Kind) -> Answer {
    Answer::Reply(match query {
        node_query::Kind::Ballot(_) => node_reply::Kind::Ballot(Ballot::default()),
        node_query::Kind::History(_) => {
            node_reply::Kind::History(TransferHistory { is_complete: true, ..Default::default() })
        }
        node_query::Kind::Copies(_) => {
            node_reply::Kind::Copies(CopyPage { is_complete: true, ..Default::default() })
        }
        node_query::Kind::Capacity(_) => node_reply::Kind::Capacity(v1::SigningCapacity {
            knows_all_keys: true,
            ..Default::default()
        }),
        node_query::Kind::Backups(_) => {
            return refuse(FailureCode::Unavailable, Cause::Unspecified);
        }
    })
}

/// The same share in an envelope whose version this build does not know.
fn later(answer: node_frame::Body) -> node_frame::Body {
    let node_frame::Body::Share(mut share) = answer else {
        return answer;
    };
    let mut envelope = share.envelope.to_vec();
    envelope[0] += 1;
    share.envelope = envelope.into();
    node_frame::Body::Share(share)
}

/// Signs a node's acknowledgement of an announcement.
pub(crate) fn receipt(identity: &IdentityKey, signed_intent: &[u8]) -> v1::Receipt {
    let intent = SignedIntent::decode(signed_intent).expect("decodes").digest();
    let node_id = *identity.public().node_id().as_bytes();
    let first_seen_ms = now_ms();
    let signature = identity.sign(&FirstSeenAcknowledgement::digest(
        "c-test",
        &intent,
        &node_id,
        first_seen_ms,
    ));
    v1::Receipt {
        signed_receipt: FirstSeenAcknowledgement { intent, node_id, first_seen_ms, signature }
            .encode()
            .into(),
        ..Default::default()
    }
}

impl Actor {
    async fn run(mut self, out: mpsc::Sender<NodeFrame>, mut stream: Streaming<CoordinatorFrame>) {
        while let Ok(Some(frame)) = stream.message().await {
            let call_id = frame.call_id;
            let answer = match frame.into_call().expect("a known call") {
                Call::Query(query) => Some(answer_query(&query)),
                Call::Transfer(call) => Some(self.answer_about_transfer(&call)),
                Call::Body(coordinator_frame::Body::NonSigning(call)) => {
                    let signed = SignedIntent::decode(&call.signed_intent).expect("decodes");
                    Some(self.waive(&NonSigningSubject { signed, round: None }))
                }
                Call::Body(body) => {
                    self.delay(&body).await;
                    self.answer(body).map(Answer::Body)
                }
            };

            if let Some(answer) = answer
                && call_id != 0
                && out.send(NodeFrame::new(VERSION, call_id, answer)).await.is_err()
            {
                return;
            }
        }
    }

    fn script(&self) -> Script {
        *self.script.lock()
    }

    /// Waits for as long as the script delays a call.
    async fn delay(&self, body: &coordinator_frame::Body) {
        if self.script() == Script::Slow && matches!(body, coordinator_frame::Body::Sign(_)) {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let is_share = |part: &v1::Part| part.part.iter().any(|byte| *byte != 0);
        let asks_for_proof = matches!(body, coordinator_frame::Body::Announce(call) if call.parts.iter().any(is_share));
        while asks_for_proof && self.script() == Script::KeepsAndHangs {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Answers as a node that was upgraded too late to close the transfer.
    fn answer_about_transfer(&self, call: &transfer_call::Kind) -> Answer {
        match call {
            transfer_call::Kind::Close(_) => refuse(FailureCode::Conflict, Cause::PredatesUpgrade),
            transfer_call::Kind::NonSigningRound(call) => {
                let subject = NonSigningSubject::of_round(&call.signed_transfer, call.round);
                self.waive(&subject.expect("a round"))
            }
        }
    }

    fn waive(&self, subject: &NonSigningSubject) -> Answer {
        if !self.script().keeps() {
            return refuse(FailureCode::Unavailable, Cause::Unspecified);
        }
        let mut books = self.books.lock();
        match books.waive(&self.identity, self.share.public(), subject) {
            Ok(commitment) => Answer::Body(node_frame::Body::NonSigning(v1::NonSigningAnswer {
                waiver: commitment.into(),
            })),
            Err(failure) => Answer::Refusal(Box::new(failure), Cause::MayBeSigned),
        }
    }

    /// Restores the request, which a later call of the same batch omits.
    fn with_request(&mut self, sign: v1::Sign) -> v1::Sign {
        if sign.signed_intent.is_empty() {
            let v1::Sign { commitments, attempt, task, .. } = sign;
            return v1::Sign { commitments, attempt, task, ..self.presented.clone() };
        }
        self.presented.clone_from(&sign);
        sign
    }

    fn answer(&mut self, body: coordinator_frame::Body) -> Option<node_frame::Body> {
        use coordinator_frame::Body as Call;
        use node_frame::Body as Answer;
        let script = self.script();
        match body {
            Call::StatusQuery(_) | Call::Records(_) => Some(Answer::Status(self.status())),
            Call::RecordsQuery(_) => Some(Answer::Records(v1::Records::default())),
            Call::InstallPolicy(_) => Some(Answer::PolicyState(v1::PolicyState::default())),
            Call::StartDkg(start) => Some(Answer::DkgProgress(self.generate(&start))),
            Call::DkgCertificate(certificate) => {
                Some(Answer::DkgProgress(self.certify(&certificate)))
            }
            Call::StopReshare(stop) => {
                let mut generation = self.generation.lock();
                let generation = generation.as_mut()?;
                generation.stopped |= generation.request_id == Some(stop.key_id.to_vec());
                Some(Answer::ReshareProgress(v1::ReshareProgress::default()))
            }
            Call::Action(_) if script == Script::Thawed => {
                Some(Answer::Failure(Failure::new(FailureCode::Conflict, "it has been lifted")))
            }
            Call::Action(_) => {
                Some(Answer::FreezeState(v1::FreezeState { frozen: true, ..Default::default() }))
            }
            Call::Announce(announce) => {
                self.announced.fetch_add(1, Ordering::Relaxed);
                let mut receipt = receipt(&self.identity, &announce.signed_intent);
                if announce.parts.is_empty() {
                    return Some(Answer::Receipt(receipt));
                }
                if let Script::Refuses(code) = script {
                    return Some(Answer::Failure(Failure::new(code, "scripted refusal")));
                }
                if script.keeps() {
                    let mut books = self.books.lock();
                    match books.reserve_quota(&self.identity, self.share.public(), &announce) {
                        Ok(mut proof) => {
                            if let Some(last) = proof.last_mut() {
                                *last ^= u8::from(script == Script::KeepsAndForges);
                            }
                            receipt.voucher = proof.into();
                        }
                        Err(failure) => return Some(Answer::Failure(failure)),
                    }
                } else {
                    receipt.voucher = prove(&self.identity, self.share.public(), &announce).into();
                }
                Some(Answer::Receipt(receipt))
            }
            Call::QuotaQuery(_) | Call::Refund(_) if !script.keeps() => {
                Some(Answer::Failure(Failure::new(FailureCode::Unavailable, "scripted refusal")))
            }
            Call::QuotaQuery(query) => {
                let mut books = self.books.lock();
                books.has_told = true;
                Some(Answer::Reservations(books.quota_usage(&query)))
            }
            Call::Refund(call) => {
                let mut books = self.books.lock();
                Some(Answer::Kept(books.refund(&call)))
            }
            Call::Prepare(_) if script == Script::Silent => None,
            Call::Prepare(prepare) => Some(Answer::Commitments(v1::Commitments {
                key_id: prepare.key_id,
                epoch: prepare.epoch,
                boot_id: self.boot_id.to_vec().into(),
                envelopes: self.commitments(usize::try_from(prepare.count).expect("small")),
                sharing: None,
            })),
            Call::Sign(sign) => {
                let sign = self.with_request(sign);
                self.asked.fetch_add(1, Ordering::Relaxed);
                match script {
                    Script::Silent | Script::Stalls => None,
                    Script::Refuses(code) | Script::KeepsAndRefuses(code) => {
                        Some(Answer::Failure(Failure::new(code, "scripted refusal")))
                    }
                    Script::Keeps | Script::KeepsAndForges | Script::KeepsAndHangs => {
                        let booked = self.books.lock().sign(&sign);
                        Some(match booked {
                            Ok(()) => self.sign(&sign, false),
                            Err(failure) => Answer::Failure(failure),
                        })
                    }
                    Script::Honest | Script::ReportsPolicy(_) | Script::Thawed | Script::Slow => {
                        Some(self.sign(&sign, false))
                    }
                    Script::Lies => Some(self.sign(&sign, true)),
                    Script::SpeaksLater => Some(later(self.sign(&sign, false))),
                }
            }
            Call::ChainQuery(_) if self.says_imported() => {
                Some(Answer::Chain(v1::Chain { imported: true, ..Default::default() }))
            }
            Call::ChainQuery(_) => {
                Some(Answer::Failure(Failure::new(FailureCode::Version, "no history here")))
            }
            _ => None,
        }
    }

    fn says_imported(&self) -> bool {
        let generation = self.generation.lock();
        generation.as_ref().is_some_and(|generation| generation.imported)
    }

    fn generate(&self, start: &v1::StartDkg) -> v1::DkgProgress {
        let mut generation = self.generation.lock();
        let generation = generation.as_mut().expect("a script for key generations");
        generation.request_id = Some(start.request_id.to_vec());
        let mut progress =
            v1::DkgProgress { request_id: start.request_id.clone(), ..Default::default() };
        if generation.aborts {
            progress.stage = "aborted".into();
            let mut failure = Failure::new(FailureCode::Aborted, "a bad share");
            failure.culprits = vec![1];
            progress.failure = Some(failure);
        } else if generation.gives_part {
            progress.stage = "round3".into();
            progress.certificate_part = generation.part.clone().into();
        } else {
            progress.stage = "round1".into();
        }
        progress
    }

    fn certify(&self, certificate: &v1::DkgCertificate) -> v1::DkgProgress {
        let mut generation = self.generation.lock();
        let generation = generation.as_mut().expect("a script for key generations");
        assert_eq!(
            certificate.parts.len(),
            generation.nodes.len(),
            "a certificate is handed over whole"
        );
        generation.active = true;
        v1::DkgProgress {
            request_id: certificate.request_id.clone(),
            stage: "active".into(),
            public_package: generation.package.clone().into(),
            ..Default::default()
        }
    }

    fn status(&self) -> v1::NodeStatus {
        let mut keys = vec![v1::KeyState {
            key_id: self.share.public().key_id().as_bytes().to_vec().into(),
            state: "active".into(),
            request_id: vec![1; 32].into(),
            ..Default::default()
        }];
        let generation = self.generation.lock();
        if let Some((generation, request_id)) =
            generation.as_ref().and_then(|all| Some((all, all.request_id.clone()?)))
        {
            let package = PublicKeyPackage::decode(&generation.package).expect("a package");
            keys.push(v1::KeyState {
                key_id: if generation.active {
                    package.key_id().as_bytes().to_vec().into()
                } else {
                    Vec::new().into()
                },
                state: if generation.active { "active" } else { "pending" }.into(),
                request_id: request_id.into(),
                certificate_part: generation.part.clone().into(),
                name: "new".into(),
                scheme: "ed25519".into(),
                threshold: 2,
                nodes: generation.nodes.clone(),
                ..Default::default()
            });
        }
        let policy = match self.script() {
            Script::ReportsPolicy(hash) => {
                Some(v1::PolicyState { hash: hash.to_vec().into(), ..Default::default() })
            }
            _ => None,
        };
        v1::NodeStatus {
            index: self.index.into(),
            policy,
            records: self.records.clone(),
            clock_ms: now_ms(),
            keys,
            ..Default::default()
        }
    }

    fn commitments(&mut self, count: usize) -> Vec<Bytes> {
        let made = self
            .pool
            .generate(&self.share, count, &mut UnwrapErr(getrandom::SysRng))
            .expect("makes");
        let seal = |commitment| {
            wire::seal_commitment(&self.identity, self.share.public(), &self.boot_id, commitment)
        };
        made.iter().map(|commitment| seal(commitment).into()).collect()
    }

    fn sign(&mut self, sign: &v1::Sign, lies: bool) -> node_frame::Body {
        let intent = SignedIntent::decode(&sign.signed_intent).expect("decodes");
        let public = self.share.public();
        let commitments: BTreeMap<_, _> = sign
            .commitments
            .iter()
            .map(|bytes| wire::open_commitment(&self.roster, public, bytes).expect("opens"))
            .map(|published| (published.index, published.commitment))
            .collect();
        let own = commitments[&self.share.index()];
        let Some(nonces) = self.pool.take(&own) else {
            return node_frame::Body::Failure(Failure::new(FailureCode::Stale, "no such nonces"));
        };
        let request = SigningRequest::new(
            Purpose::Ed25519,
            transaction_of(&intent.intent().raw_tx).to_vec(),
            Tweak::None,
        )
        .expect("valid");
        let package = Package::new(public, commitments, &request).expect("valid");
        let mut share = frost::sign(nonces, &self.share, &package).expect("signs");
        if lies {
            let mut bytes = share.encode();
            // A byte of its own, so that the errors of two liars do not cancel.
            bytes[usize::from(self.share.index().get())] ^= 1;
            share = SignatureShare::decode(Purpose::Ed25519, &bytes).expect("still a scalar");
        }
        let request = RequestId::from_bytes(intent.digest());
        let envelope =
            wire::seal_share(&self.identity, &package, request, Attempt(sign.attempt), &share);
        node_frame::Body::Share(v1::Share {
            envelope: envelope.expect("seals").into(),
            next_commitments: self.commitments(1),
        })
    }
}
