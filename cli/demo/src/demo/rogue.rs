//! A compromised coordinator: it uses the real one's address, certificate and key to send nodes
//! arbitrary requests.
//!
//! It has everything that an attacker on the coordinator's host would have. Nodes cannot tell it
//! from the real coordinator and do not need to: they sign only what they have verified themselves.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_founding::layout::Layout;
use quorate_policy::{id::ClusterId, statement::SignedStatement};
use quorate_proto::{
    v1::{
        Announce, Challenge, CoordinatorFrame, Failure, NodeFrame, Prepare, Sign, Tunnel,
        coordinator_frame::Body as Ask,
        node_frame::Body as Answer,
        node_link_server::{NodeLink, NodeLinkServer},
    },
    versions::{GREETING, Versions},
};
use quorate_tls::{
    acceptor::{self, Options},
    config::Files,
};
use tokio::{
    net::TcpListener,
    sync::{mpsc, oneshot},
};
use tokio_stream::{Stream, wrappers::ReceiverStream};
use tonic::{Request, Response, Status, Streaming};

use crate::{DemoError, Result};

const FRAME_VERSION: u32 = Versions::OURS.highest();
/// Timeout for a node's response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time to wait for a killed coordinator's port to become free.
const BIND_TIMEOUT: Duration = Duration::from_secs(5);

/// The compromised coordinator. Dropping it frees the port.
#[derive(Debug)]
pub struct Rogue {
    links: Links,
    next_call_id: AtomicU64,
    stop: Option<oneshot::Sender<()>>,
    server: tokio::task::JoinHandle<()>,
}

type Links = Arc<Mutex<BTreeMap<u32, Link>>>;

#[derive(Clone, Debug)]
struct Link {
    node_id: Vec<u8>,
    frames: mpsc::Sender<Result<CoordinatorFrame, Status>>,
    /// The calls that the node has not answered, by call ID.
    waiting: Arc<Mutex<BTreeMap<u64, oneshot::Sender<Answer>>>>,
}

/// A node's response to a request for its signature share.
#[derive(Clone, Debug)]
pub enum Reaction {
    /// The node returned its signature share.
    Share,
    /// The node refused, with this reason.
    Refused(Failure),
}

impl Reaction {
    /// Returns whether the node refused.
    #[must_use]
    pub const fn is_refusal(&self) -> bool {
        matches!(self, Self::Refused(_))
    }

    /// Describes the response.
    #[must_use]
    pub fn why(&self) -> String {
        match self {
            Self::Share => "returned its signature share".to_owned(),
            Self::Refused(failure) if failure.reasons.is_empty() => failure.message.clone(),
            Self::Refused(failure) => failure.reasons.join("; "),
        }
    }
}

impl Rogue {
    /// Starts listening in place of a stopped coordinator.
    pub async fn start(layout: &Layout, cluster: &ClusterId, address: SocketAddr) -> Result<Self> {
        let started = Instant::now();
        let listener = loop {
            match TcpListener::bind(address).await {
                Ok(listener) => break listener,
                Err(_) if started.elapsed() < BIND_TIMEOUT => {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                Err(error) => {
                    return Err(DemoError::failed(format_args!(
                        "cannot listen on {address}: {error}"
                    )));
                }
            }
        };

        let files = Files {
            ca: layout.ca().join("ca.pem"),
            crl: layout.ca().join("crl.pem"),
            cert: layout.coordinator().join("tls.pem"),
            key: layout.coordinator().join("tls.key"),
        };
        let (incoming, _monitor) =
            acceptor::accept(listener, Options::coordinator(files, cluster.clone()))
                .map_err(DemoError::failed)?;

        let links = Links::default();
        let service = Service { links: links.clone() };
        let (stop, stopped) = oneshot::channel::<()>();
        let server = tokio::spawn(async move {
            let stopped = async {
                // Dropping the sender also stops the server.
                let _dropped = stopped.await;
            };
            let served = acceptor::server()
                .add_service(NodeLinkServer::new(service))
                .serve_with_incoming_shutdown(incoming, stopped);
            // A transport error ends the server; pending calls then time out and report that.
            let _ended = served.await;
        });

        Ok(Self { links, next_call_id: AtomicU64::new(1), stop: Some(stop), server })
    }

    /// Waits until these nodes have connected.
    pub async fn connected(&self, nodes: &[u32], timeout: Duration) -> Result<()> {
        let started = Instant::now();
        while started.elapsed() < timeout {
            if nodes.iter().all(|node| self.links.lock().contains_key(node)) {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Err(DemoError::failed(format_args!(
            "nodes {nodes:?} did not connect to the compromised coordinator"
        )))
    }

    /// Asks one node and waits for its answer.
    pub async fn ask(&self, node: u32, body: Ask) -> Result<Answer> {
        let gone = |why: &str| DemoError::failed(format_args!("node {node}: {why}"));
        let link = self.links.lock().get(&node).cloned().ok_or_else(|| gone("not connected"))?;
        let call_id = self.next_call_id.fetch_add(1, Ordering::Relaxed);
        let (answer, answered) = oneshot::channel();
        link.waiting.lock().insert(call_id, answer);
        let frame = CoordinatorFrame {
            version: FRAME_VERSION,
            call_id,
            body: Some(body),
            ..Default::default()
        };
        link.frames.send(Ok(frame)).await.map_err(|_| gone("the link is closed"))?;
        match tokio::time::timeout(RESPONSE_TIMEOUT, answered).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(_)) => Err(gone("the link was closed before an answer")),
            Err(_) => Err(gone("no answer")),
        }
    }

    /// Announces an intent to nodes. Returns their first-seen acknowledgements and any refusals.
    pub async fn announce(
        &self,
        nodes: &[u32],
        intent: &[u8],
    ) -> Result<(Vec<Vec<u8>>, BTreeMap<u32, Failure>)> {
        let mut receipts = Vec::new();
        let mut refusals = BTreeMap::new();
        for node in nodes {
            let announce =
                Announce { signed_intent: intent.to_vec().into(), ..Announce::default() };
            match self.ask(*node, Ask::Announce(announce)).await? {
                Answer::Receipt(receipt) => receipts.push(receipt.signed_receipt.to_vec()),
                Answer::Failure(failure) => {
                    refusals.insert(*node, failure);
                }
                other => return Err(unexpected(*node, &other)),
            }
        }
        Ok((receipts, refusals))
    }

    /// Shows nodes the approvals of an announced intent, which starts its delay. Nodes ignore an
    /// invalid approval.
    pub async fn forward_approvals(
        &self,
        nodes: &[u32],
        intent: &[u8],
        approvals: &[SignedStatement],
    ) -> Result<()> {
        for approval in approvals {
            let announce = Announce {
                signed_intent: intent.to_vec().into(),
                approvals: vec![approval.encode().into()],
                ..Announce::default()
            };
            for node in nodes {
                self.ask(*node, Ask::Announce(announce.clone())).await?;
            }
        }
        Ok(())
    }

    /// Asks nodes for their shares of one signature, using fresh, unmodified commitments from them.
    pub async fn sign(
        &self,
        nodes: &[u32],
        (key_id, epoch): (&[u8; 32], u32),
        intent: &[u8],
        approvals: &[SignedStatement],
        receipts: &[Vec<u8>],
    ) -> Result<BTreeMap<u32, Reaction>> {
        let mut commitments = Vec::new();
        for node in nodes {
            let prepare =
                Prepare { key_id: key_id.to_vec().into(), epoch, count: 1, sharing: None };
            match self.ask(*node, Ask::Prepare(prepare)).await? {
                Answer::Commitments(found) => {
                    let first = found.envelopes.into_iter().next();
                    commitments.push(first.ok_or_else(|| {
                        DemoError::failed(format_args!("node {node} returned no commitment"))
                    })?);
                }
                other => return Err(unexpected(*node, &other)),
            }
        }

        let sign = Sign {
            signed_intent: intent.to_vec().into(),
            approvals: approvals.iter().map(|approval| approval.encode().into()).collect(),
            receipts: receipts.iter().map(|receipt| receipt.clone().into()).collect(),
            epoch,
            attempt: 1,
            commitments,
            task: 0,
            sharing: None,
            vouchers: Vec::new(),
            turn: 0,
            replaced: Vec::new().into(),
        };

        let mut reactions = BTreeMap::new();
        for node in nodes {
            let reaction = match self.ask(*node, Ask::Sign(sign.clone())).await? {
                Answer::Share(_) => Reaction::Share,
                Answer::Failure(failure) => Reaction::Refused(failure),
                other => return Err(unexpected(*node, &other)),
            };
            reactions.insert(*node, reaction);
        }
        Ok(reactions)
    }

    /// Stops the server and frees the port.
    pub async fn stop(mut self) {
        drop(self.stop.take());
        self.links.lock().clear();
        self.server.abort();
        // An aborted task ends as cancelled.
        let _cancelled = (&mut self.server).await;
    }
}

impl Drop for Rogue {
    fn drop(&mut self) {
        self.server.abort();
    }
}

fn unexpected(node: u32, answer: &Answer) -> DemoError {
    match answer {
        Answer::Failure(failure) => {
            DemoError::failed(format_args!("node {node}: {}", failure.message))
        }
        _ => DemoError::failed(format_args!("node {node} sent an unexpected response")),
    }
}

#[derive(Debug)]
struct Service {
    links: Links,
}

type FrameStream = Pin<Box<dyn Stream<Item = Result<CoordinatorFrame, Status>> + Send>>;

#[tonic::async_trait]
impl NodeLink for Service {
    type LinkStream = FrameStream;

    async fn link(
        &self,
        request: Request<Streaming<NodeFrame>>,
    ) -> Result<Response<FrameStream>, Status> {
        let mut from_node = request.into_inner();
        let links = self.links.clone();
        let (frames, to_node) = mpsc::channel(64);
        tokio::spawn(async move {
            // Any error ends this link; the node reconnects.
            let _ended = serve(&mut from_node, frames, &links).await;
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(to_node))))
    }
}

/// Passes on a frame of a peer session. A restarted node signs nothing until it has reached a peer.
async fn relay(tunnel: Tunnel, links: &Links) {
    let is_recipient = |link: &&Link| link.node_id == tunnel.to;
    let link = links.lock().values().find(is_recipient).cloned();
    if let Some(link) = link {
        let body = Some(Ask::Tunnel(tunnel));
        let frame = CoordinatorFrame { version: FRAME_VERSION, body, ..Default::default() };
        // The nodes begin another session if a frame is lost.
        let _closed = link.frames.send(Ok(frame)).await;
    }
}

/// Performs the link handshake, then dispatches responses until the link closes.
async fn serve(
    from_node: &mut Streaming<NodeFrame>,
    frames: mpsc::Sender<Result<CoordinatorFrame, Status>>,
    links: &Links,
) -> Result<(), Status> {
    let Some(Answer::Hello(hello)) = from_node.message().await?.and_then(|frame| frame.body) else {
        return Err(Status::invalid_argument("the first frame is not a hello"));
    };

    let challenge = CoordinatorFrame {
        version: GREETING,
        call_id: 0,
        body: Some(Ask::Challenge(Challenge { nonce: vec![7; 32].into(), version: FRAME_VERSION })),
        ..Default::default()
    };
    frames.send(Ok(challenge)).await.map_err(|_| Status::cancelled("gone"))?;
    let Some(Answer::HelloProof(_)) = from_node.message().await?.and_then(|frame| frame.body)
    else {
        return Err(Status::invalid_argument("the second frame is not a proof"));
    };

    let link = Link { node_id: hello.node_id.to_vec(), frames, waiting: Arc::default() };
    let waiting = link.waiting.clone();
    links.lock().insert(hello.index, link);

    while let Some(frame) = from_node.message().await? {
        if let Some(Answer::Tunnel(tunnel)) = frame.body {
            relay(tunnel, links).await;
            continue;
        }
        let asker = waiting.lock().remove(&frame.call_id);
        if let (Some(asker), Some(body)) = (asker, frame.body) {
            // The caller may have timed out.
            let _late = asker.send(body);
        }
    }

    links.lock().remove(&hello.index);
    Ok(())
}
