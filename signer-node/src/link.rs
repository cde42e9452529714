//! The connection to each coordinator. The node dials it, authenticates with its identity key, and
//! reconnects indefinitely.
//!
//! A coordinator is not trusted, and losing it is normal.
//!
//! One connection carries several gRPC streams. The *link* has the coordinator's calls and the
//! tunnels to other nodes. The others serve transaction summaries, recovery reports and audit log
//! cosignatures.

mod calls;
mod reader;
mod recovery;
mod witness;

use core::future::Future;
use core::pin::Pin;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_io::backoff::Backoff;
use quorate_policy::cluster::{ClusterFile, CoordinatorEntry};
use quorate_policy::optional_families::OptionalFamilies;
use quorate_proto::frames::{Answer, status_digest};
use quorate_proto::limits;
use quorate_proto::v1::node_link_client::NodeLinkClient;
use quorate_proto::v1::{
    Challenge, CoordinatorFrame, Failure, FailureCode, Hello, HelloProof, NodeFrame,
    coordinator_frame, node_frame,
};
use quorate_proto::versions::{GREETING, TooFarApart, UPGRADE_PATHS, Versions};
use quorate_tls::{
    config::{Files, read_leaf},
    dial::{Target, connect},
    identity::SpkiPin,
};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

use self::calls::CallReceiver;
use self::reader::SummaryStream;
use crate::config::Config;
use crate::engine::{Engine, SOFTWARE, describe_mismatch};
use crate::seal::random;

/// Capacity of the queue of outgoing frames.
const OUTGOING_CAPACITY: usize = 1_024;
/// Timeout of the handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between checks of the cluster file.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between pool maintenance runs.
const POOL_FILL_INTERVAL: Duration = Duration::from_millis(200);
/// A connection that lasts this long resets the reconnect backoff.
const STABLE_CONNECTION: Duration = Duration::from_secs(10);

/// A configuration error that prevents any link.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LinkError {
    /// The cluster file pins no coordinator key, so no coordinator would be accepted.
    #[error("the cluster file pins no coordinator key; add the pin to coordinator.pins")]
    NoPins,
}

/// The cause of a connection's end.
#[derive(Debug, thiserror::Error)]
enum DisconnectReason {
    #[error(transparent)]
    Dial(#[from] quorate_tls::dial::DialError),
    #[error("the coordinator ended the link: {}", format_status(.0))]
    Status(Box<tonic::Status>),
    #[error("{}", describe_mismatch(.0, "the coordinator"))]
    IncompatibleVersions(TooFarApart),
    #[error("the coordinator closed the link")]
    Closed,
    #[error("the coordinator did not greet in time")]
    HandshakeTimeout,
    #[error("invalid handshake from the coordinator: {0}")]
    InvalidHandshake(&'static str),
}

/// Formats a coordinator's reason with its hint. Transport errors have no hint.
fn format_status(status: &tonic::Status) -> String {
    let failure = Failure::from(status);
    if failure.hint.is_empty() {
        status.to_string()
    } else if failure.code() == FailureCode::Version && !failure.hint.contains(UPGRADE_PATHS) {
        // A coordinator that is too old names the side to upgrade, but cannot know how.
        format!("{}; {}; {UPGRADE_PATHS}", failure.message, failure.hint)
    } else {
        format!("{}; {}", failure.message, failure.hint)
    }
}

impl From<tonic::Status> for DisconnectReason {
    fn from(status: tonic::Status) -> Self {
        Self::Status(Box::new(status))
    }
}

/// Maintains the connections until `shutdown` resolves.
///
/// # Errors
/// [`LinkError`]; an unreachable coordinator is not an error.
pub async fn run(
    engine: &Engine,
    config: &Config,
    shutdown: impl Future<Output = ()>,
) -> Result<(), LinkError> {
    tokio::select! {
        // Polled first, so that an invalid configuration is reported regardless of `shutdown`.
        biased;
        ended = hold(engine, config) => ended,
        () = shutdown => Ok(()),
    }
}

/// Maintains the connections indefinitely. Returns a trait object, so that other crates do not
/// compile it again.
pub(crate) fn hold<'a>(
    engine: &'a Engine,
    config: &'a Config,
) -> Pin<Box<dyn Future<Output = Result<(), LinkError>> + Send + 'a>> {
    Box::pin(async move {
        if engine.cluster().coordinator.pins.is_empty() {
            return Err(LinkError::NoPins);
        }
        tokio::join!(
            maintain_links(engine, config),
            tick_periodically(engine, config),
            recovery::catch_up(engine),
            maintain_pools(engine)
        );
        Ok(())
    })
}

/// Maintains a link to every coordinator in the cluster file, including those added later. A
/// removed coordinator keeps its link until that ends.
async fn maintain_links(engine: &Engine, config: &Config) {
    let (updates, coordinators) = watch::channel(engine.cluster().coordinator.clone());
    let max_calls = usize::try_from(config.limits.concurrent_calls).unwrap_or(usize::MAX);
    let link = CoordinatorLink {
        engine: engine.clone(),
        config: Arc::new(config.clone()),
        coordinators,
        calls: Arc::new(Semaphore::new(max_calls)),
        addr: String::new(),
        number: 0,
    };

    let mut tasks = JoinSet::new();
    let mut running: BTreeMap<String, AbortHandle> = BTreeMap::new();
    let mut number = 0_u32;
    let mut last = Ok(String::new());
    let mut reloads = interval(RELOAD_INTERVAL);
    reloads.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        reloads.tick().await;
        if let Some(changed) = reload_coordinators(engine, config, &mut last) {
            updates.send_replace(changed);
        }

        while tasks.try_join_next().is_some() {}
        running.retain(|_, task| !task.is_finished());
        let listed = updates.borrow().clone();
        for addr in listed.addresses() {
            if !running.contains_key(addr) {
                let link = CoordinatorLink { addr: addr.to_owned(), number, ..link.clone() };
                running.insert(addr.to_owned(), tasks.spawn(link.maintain()));
                number = number.saturating_add(1);
            }
        }
    }
}

/// Returns the coordinators' addresses and pins if they have changed in the cluster file, so that
/// keys can be rotated and machines replaced without a restart. Other changes to the file take
/// effect at the next start.
fn reload_coordinators(
    engine: &Engine,
    config: &Config,
    last: &mut Result<String, String>,
) -> Option<CoordinatorEntry> {
    let read =
        quorate_host::settings::read_text(&config.cluster).map_err(|problem| problem.message);
    if read == *last {
        return None;
    }

    let cluster = read
        .clone()
        .and_then(|text| ClusterFile::parse(text.as_bytes()).map_err(|error| error.to_string()));
    *last = read;

    match cluster {
        Ok(cluster) if cluster.cluster_id == engine.cluster().cluster_id => {
            Some(cluster.coordinator)
        }
        Ok(_) => None,
        Err(reason) => {
            tracing::warn!(reason, "ignoring the changed cluster file");
            None
        }
    }
}

/// Both directions of a link after its handshake.
struct OpenLink {
    outgoing: mpsc::Sender<NodeFrame>,
    incoming: Streaming<CoordinatorFrame>,
    /// The negotiated frame version.
    version: u32,
}

/// The link to the coordinator at one address.
#[derive(Clone)]
struct CoordinatorLink {
    engine: Engine,
    config: Arc<Config>,
    /// The cluster file's entry for all coordinators.
    coordinators: watch::Receiver<CoordinatorEntry>,
    /// Limits the concurrent calls of all coordinators together.
    calls: Arc<Semaphore>,
    addr: String,
    /// The link's number in the engine.
    number: u32,
}

impl CoordinatorLink {
    /// Maintains the link until the cluster file no longer lists the address.
    async fn maintain(self) {
        let times = self.config.link;
        let backoff = Backoff::new(
            Duration::from_millis(times.retry_first_ms),
            Duration::from_millis(times.retry_max_ms),
        );
        let mut pause = backoff.first();

        while let Some(target) = self.target() {
            let started = Instant::now();
            let ended = self.session(target).await;
            self.engine.detach_link(self.number);
            match ended {
                Ok(()) => tracing::info!(coordinator = self.addr, "link ended"),
                Err(error) => {
                    tracing::warn!(coordinator = self.addr, reason = ?error.to_string(), "link down");
                }
            }

            if started.elapsed() >= STABLE_CONNECTION {
                pause = backoff.first();
            }
            sleep(jittered(pause)).await;
            pause = backoff.after(pause);
        }
    }

    /// Connects once, and serves all streams until the link or the summary stream ends.
    async fn session(&self, target: Target) -> Result<(), DisconnectReason> {
        let recorder = self.engine.recorder();
        let channel = connect(target).await;
        let channel = channel.inspect_err(|error| recorder.note_dial(error))?;
        if let Ok(leaf) = read_leaf(&self.config.tls.cert, &self.engine.cluster().cluster_id) {
            recorder.note_certificate(&leaf);
        }

        let handshake = timeout(HANDSHAKE_TIMEOUT, self.handshake(channel.clone()));
        let (link, summaries) =
            handshake.await.map_err(|_| DisconnectReason::HandshakeTimeout)??;

        tokio::select! {
            // If both end, report the link's error.
            biased;
            ended = self.exchange_frames(link) => ended,
            ended = self.answer_summary_calls(summaries) => ended,
            never = self.report_waits(channel.clone()) => match never {},
            never = self.witness(channel) => match never {},
        }
    }

    /// Negotiates the frame version, opens the summary stream and proves the node's identity.
    async fn handshake(
        &self,
        channel: Channel,
    ) -> Result<(OpenLink, Option<SummaryStream>), DisconnectReason> {
        let mut client = NodeLinkClient::new(channel.clone())
            .max_decoding_message_size(limits::COORDINATOR_FRAME)
            .max_encoding_message_size(limits::NODE_FRAME);
        let (outgoing, frames) = mpsc::channel(OUTGOING_CAPACITY);
        outgoing.send(hello(&self.engine)).await.map_err(|_| DisconnectReason::Closed)?;
        let mut incoming = client.link(ReceiverStream::new(frames)).await?.into_inner();

        let first = incoming.next().await.ok_or(DisconnectReason::Closed)??;
        let Some(coordinator_frame::Body::Challenge(challenge)) = first.body else {
            return Err(DisconnectReason::InvalidHandshake("its first frame is not a challenge"));
        };
        let Ok(nonce) = challenge.nonce.as_ref().try_into() else {
            return Err(DisconnectReason::InvalidHandshake("the challenge is not 32 bytes"));
        };
        let version = agreed_version(&challenge)?;

        // Opened before the proof, so that a node that appears connected can be asked for summaries.
        let summaries = SummaryStream::open(channel).await?;

        let proof = HelloProof { signature: self.engine.prove(&nonce).to_vec().into() };
        send_body(&outgoing, GREETING, node_frame::Body::HelloProof(proof)).await?;
        Ok((OpenLink { outgoing, incoming, version }, summaries))
    }

    /// Exchanges frames until the link ends.
    async fn exchange_frames(&self, link: OpenLink) -> Result<(), DisconnectReason> {
        let OpenLink { outgoing, mut incoming, version } = link;
        let engine = &self.engine;
        tracing::info!(coordinator = self.addr, version, "link up");
        let mut unsolicited = engine.attach_link(self.number, version);
        let mut calls = CallReceiver::new(self, &outgoing, version);
        let mut heartbeat = ticks(&self.config);
        let mut sent_digest = None;
        let mut was_queried = false;

        loop {
            tokio::select! {
                frame = incoming.next() => {
                    let frame = frame.ok_or(DisconnectReason::Closed)??;
                    was_queried |= frame.query.is_some();
                    calls.take(frame).await?;
                }
                frame = unsolicited.recv() => {
                    // Another connection took over.
                    let Some(frame) = frame else { return Ok(()) };
                    outgoing.send(frame).await.map_err(|_| DisconnectReason::Closed)?;
                }
                _ = heartbeat.tick() => {
                    let status = engine.status();
                    let digest = status_digest(&status);
                    let has_changed = sent_digest.replace(digest) != Some(digest);
                    // A coordinator that sends queries knows that the node is alive.
                    if !core::mem::take(&mut was_queried) || has_changed {
                        send_body(&outgoing, version, node_frame::Body::Status(status)).await?;
                    }
                }
            }
        }
    }

    /// Returns the parameters for dialling; `None` if the cluster file no longer lists the address.
    fn target(&self) -> Option<Target> {
        let listed = self.coordinators.borrow();
        if !listed.addresses().any(|addr| addr == self.addr) {
            return None;
        }

        let tls = &self.config.tls;
        let files = Files {
            ca: tls.ca.clone(),
            crl: tls.crl.clone(),
            cert: tls.cert.clone(),
            key: tls.key.clone(),
        };
        let cluster = self.engine.cluster().cluster_id.clone();
        let pins = listed.pins.iter().map(|pin| SpkiPin::from_bytes(*pin));
        let pins = pins.collect();
        Some(Target::new(files, cluster, &self.addr, &listed.server_name, pins))
    }
}

/// Returns a random duration between half of `pause` and all of it, so that nodes do not reconnect
/// simultaneously.
fn jittered(pause: Duration) -> Duration {
    let mut byte = [0];
    // Without randomness, the pause is simply constant.
    let _ = random(&mut byte);
    let [byte] = byte;
    pause.mul_f64(0.5 + f64::from(byte) / 512.0)
}

/// Stores the clock checkpoint periodically, even without calls or a coordinator.
async fn tick_periodically(engine: &Engine, config: &Config) {
    let mut ticks = ticks(config);
    loop {
        ticks.tick().await;
        if let Err(refusal) = engine.tick().await {
            tracing::error!(reason = %refusal, "failed to store the clock checkpoint");
        }
    }
}

/// Refills the pools of ECDSA preprocessing while a coordinator is connected to relay it.
async fn maintain_pools(engine: &Engine) {
    let mut ticks = interval(POOL_FILL_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let fill: fn(&Engine) = tokio::select! {
            _ = ticks.tick() => Engine::fill_pools,
            () = engine.pools_changed() => Engine::refill_pools,
        };
        if engine.is_connected() {
            fill(engine);
        }
    }
}

fn ticks(config: &Config) -> tokio::time::Interval {
    let mut ticks = interval(Duration::from_millis(config.link.heartbeat_ms));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    ticks
}

/// Returns the version that the coordinator chose for the frames after the handshake. Refuses one
/// that was not offered.
fn agreed_version(challenge: &Challenge) -> Result<u32, DisconnectReason> {
    let chosen = Versions::said(challenge.version, challenge.version);
    Versions::OURS.common(chosen).map_err(DisconnectReason::IncompatibleVersions)
}

async fn send_body(
    outgoing: &mpsc::Sender<NodeFrame>,
    version: u32,
    body: node_frame::Body,
) -> Result<(), DisconnectReason> {
    let frame = NodeFrame::new(version, 0, Answer::Body(body));
    outgoing.send(frame).await.map_err(|_| DisconnectReason::Closed)
}

fn hello(engine: &Engine) -> NodeFrame {
    let hello = Hello {
        cluster_id: engine.cluster().cluster_id.as_str().to_owned(),
        node_id: engine.node().as_bytes().to_vec().into(),
        index: engine.index().get().into(),
        boot_id: engine.boot().to_vec().into(),
        software: SOFTWARE.to_owned(),
        lowest_version: Versions::OURS.lowest(),
        highest_version: Versions::OURS.highest(),
    };
    NodeFrame::hello(hello, &OptionalFamilies::of_build())
}
