//! The connection to each coordinator: dialled from here, proved with the roster key, kept for ever.
//!
//! A coordinator is not trusted; losing it is ordinary. Calls are worked on side by side up to a bound, each within its
//! deadline; bytes of nested sessions are handled in the order in which they came.

mod reader;
mod witness;

use core::future::Future;
use core::pin::Pin;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use quorate_policy::cluster::{ClusterFile, CoordinatorEntry};
use quorate_proto::channel::config::{Files, read_leaf};
use quorate_proto::channel::dial::{Target, connect};
use quorate_proto::channel::identity::SpkiPin;
use quorate_proto::limits;
use quorate_proto::v1::node_link_client::NodeLinkClient;
use quorate_proto::v1::{
    Challenge, CoordinatorFrame, Failure, Hello, HelloProof, NodeFrame, coordinator_frame,
    node_frame,
};
use quorate_proto::versions::{TooFarApart, Versions};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;

use crate::config::Config;
use crate::engine::{Engine, FRAME_VERSION, SOFTWARE};
use crate::failure::Refusal;
use crate::seal::random;

/// Frames on their way out.
const OUTGOING: usize = 1_024;
/// How long greeting and proof may take.
const GREETING: Duration = Duration::from_secs(10);
/// How often the cluster file is looked at.
const LOOK: Duration = Duration::from_secs(1);
/// How often the pools are looked after.
const FILL: Duration = Duration::from_millis(200);
/// A connection that lived this long was a good one: the next pause is the first one again.
const SETTLED: Duration = Duration::from_secs(10);

/// Why the link cannot work at all.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LinkError {
    /// The cluster file pins no coordinator key, so none would be believed.
    #[error("the cluster file pins no coordinator key; add the pin to coordinator.pins")]
    NoPins,
}

/// Why one connection ended.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error(transparent)]
    Dial(#[from] quorate_proto::channel::dial::DialError),
    #[error("the coordinator ended the link: {}", words(.0))]
    Status(Box<tonic::Status>),
    #[error("{}: upgrade {}", .0, .0.older("this node", "the coordinator"))]
    Apart(TooFarApart),
    #[error("the coordinator closed the link")]
    Closed,
    #[error("the coordinator did not greet in time")]
    Silent,
    #[error("the coordinator broke the greeting: {0}")]
    Greeting(&'static str),
}

/// What a coordinator gave as its reason, with what to do next. What the connection itself says has no such hint.
fn words(status: &tonic::Status) -> String {
    let failure = Failure::from(status);
    if failure.hint.is_empty() {
        status.to_string()
    } else {
        format!("{}; {}", failure.message, failure.hint)
    }
}

impl From<tonic::Status> for Ended {
    fn from(status: tonic::Status) -> Self {
        Self::Status(Box::new(status))
    }
}

/// Keeps the connections until `shutdown` resolves.
///
/// # Errors
/// [`LinkError`]; a coordinator that is away is not an error.
pub async fn run(
    engine: &Engine,
    config: &Config,
    shutdown: impl Future<Output = ()>,
) -> Result<(), LinkError> {
    tokio::select! {
        // First, so that an unusable configuration is told whatever `shutdown` does.
        biased;
        ended = hold(engine, config) => ended,
        () = shutdown => Ok(()),
    }
}

/// Keeps the connections for ever. A trait object, so that callers in other crates do not compile it again.
pub(crate) fn hold<'a>(
    engine: &'a Engine,
    config: &'a Config,
) -> Pin<Box<dyn Future<Output = Result<(), LinkError>> + Send + 'a>> {
    Box::pin(async move {
        if engine.cluster().coordinator.pins.is_empty() {
            return Err(LinkError::NoPins);
        }
        tokio::join!(follow(engine, config), keep_time(engine, config), keep_pools(engine));
        Ok(())
    })
}

/// Keeps a link to every coordinator that the cluster file names, also to one that is added later. One that is taken out keeps its link for as long
/// as that lasts.
async fn follow(engine: &Engine, config: &Config) {
    let (told, coordinators) = watch::channel(engine.cluster().coordinator.clone());
    let most = usize::try_from(config.limits.concurrent_calls).unwrap_or(usize::MAX);
    let line = Line {
        engine: engine.clone(),
        config: Arc::new(config.clone()),
        coordinators,
        calls: Arc::new(Semaphore::new(most)),
        with_readings: Arc::default(),
        addr: String::new(),
        number: 0,
    };
    let mut tasks = JoinSet::new();
    let mut kept: BTreeMap<String, AbortHandle> = BTreeMap::new();
    let mut number = 0_u32;
    let mut last = Ok(String::new());
    let mut looks = interval(LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        if let Some(changed) = changed(engine, config, &mut last) {
            told.send_replace(changed);
        }
        while tasks.try_join_next().is_some() {}
        kept.retain(|_, task| !task.is_finished());
        let now = told.borrow().clone();
        for addr in now.addresses() {
            if !kept.contains_key(addr) {
                let line = Line { addr: addr.to_owned(), number, ..line.clone() };
                kept.insert(addr.to_owned(), tasks.spawn(line.keep()));
                number = number.saturating_add(1);
            }
        }
    }
}

/// Where the coordinators are and how they are recognised, if the cluster file says something else than before: their keys can be renewed, and other
/// machines can take their places, without a restart here. Nothing else of a changed file counts before the next start.
fn changed(
    engine: &Engine,
    config: &Config,
    last: &mut Result<String, String>,
) -> Option<CoordinatorEntry> {
    let read =
        quorate_proto::settings::read_text(&config.cluster).map_err(|problem| problem.message);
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
            tracing::warn!(reason, "the cluster file is kept as it was");
            None
        }
    }
}

/// The link to the coordinator at one address.
#[derive(Clone)]
struct Line {
    engine: Engine,
    config: Arc<Config>,
    /// What the cluster file says of all of them.
    coordinators: watch::Receiver<CoordinatorEntry>,
    /// Calls worked on, whichever coordinator they came from.
    calls: Arc<Semaphore>,
    /// The addresses of the coordinators that had a stream for readings when they were last reached.
    with_readings: Arc<Mutex<BTreeSet<String>>>,
    addr: String,
    /// What the engine calls it.
    number: u32,
}

impl Line {
    /// Keeps the link until the cluster file no longer names the address.
    async fn keep(self) {
        let times = self.config.link;
        let first = Duration::from_millis(times.retry_first_ms);
        let longest = Duration::from_millis(times.retry_max_ms);
        let mut pause = first;
        while let Some(target) = self.target() {
            let begun = Instant::now();
            let ended = self.session(target).await;
            self.engine.detach_link(self.number);
            match ended {
                Ok(()) => tracing::info!(coordinator = self.addr, "link ended"),
                Err(error) => {
                    tracing::warn!(coordinator = self.addr, reason = ?error.to_string(), "link down");
                }
            }
            if begun.elapsed() >= SETTLED {
                pause = first;
            }
            sleep(jittered(pause)).await;
            pause = pause.saturating_mul(2).min(longest);
        }
    }

    async fn session(&self, target: Target) -> Result<(), Ended> {
        let recorder = self.engine.recorder();
        let channel = connect(target).await;
        let channel = channel.inspect_err(|error| recorder.note_dial(error))?;
        if let Ok(leaf) = read_leaf(&self.config.tls.cert, &self.engine.cluster().cluster_id) {
            recorder.note_certificate(&leaf);
        }
        // Before the link, so that a node that is seen as connected can be asked.
        let reader = timeout(GREETING, self.offer_readings(channel.clone()));
        let reader = reader.await.map_err(|_| Ended::Silent)??;
        tokio::select! {
            // Where both end, the link has the reason.
            biased;
            ended = self.link(channel.clone()) => ended,
            ended = self.answer_readings(reader) => ended,
            never = self.witness(channel) => match never {},
        }
    }

    async fn link(&self, channel: Channel) -> Result<(), Ended> {
        let (engine, config) = (&self.engine, &self.config);
        let mut client = NodeLinkClient::new(channel)
            .max_decoding_message_size(limits::COORDINATOR_FRAME)
            .max_encoding_message_size(limits::NODE_FRAME);
        let (outgoing, frames) = mpsc::channel(OUTGOING);
        let (mut incoming, version) = timeout(GREETING, async {
            post(&outgoing, FRAME_VERSION, hello(engine)).await?;
            let mut incoming = client.link(ReceiverStream::new(frames)).await?.into_inner();
            let first = incoming.next().await.ok_or(Ended::Closed)??;
            let Some(coordinator_frame::Body::Challenge(challenge)) = first.body else {
                return Err(Ended::Greeting("its first frame is no challenge"));
            };
            let nonce = challenge
                .nonce
                .as_ref()
                .try_into()
                .map_err(|_| Ended::Greeting("the challenge is not 32 bytes"))?;
            let version = agreed(&challenge)?;
            post(
                &outgoing,
                FRAME_VERSION,
                node_frame::Body::HelloProof(HelloProof {
                    signature: engine.prove(&nonce).to_vec().into(),
                }),
            )
            .await?;
            Ok((incoming, version))
        })
        .await
        .map_err(|_| Ended::Silent)??;
        tracing::info!(coordinator = self.addr, version, "link up");
        let mut unasked = engine.attach_link(self.number, version);
        let mut heartbeat = ticks(config);
        loop {
            tokio::select! {
                frame = incoming.next() => {
                    let frame = frame.ok_or(Ended::Closed)??;
                    self.take(&outgoing, version, frame).await?;
                }
                frame = unasked.recv() => {
                    // Another connection took over.
                    let Some(frame) = frame else { return Ok(()) };
                    outgoing.send(frame).await.map_err(|_| Ended::Closed)?;
                }
                _ = heartbeat.tick() => {
                    post(&outgoing, version, node_frame::Body::Status(engine.status())).await?;
                }
            }
        }
    }

    async fn take(
        &self,
        outgoing: &mpsc::Sender<NodeFrame>,
        version: u32,
        frame: CoordinatorFrame,
    ) -> Result<(), Ended> {
        let call_id = frame.call_id;
        let refuse = move |refusal: Refusal| NodeFrame {
            version,
            call_id,
            body: Some(node_frame::Body::Failure(refusal.into())),
        };
        let good = match limits::coordinator_frame(&frame) {
            _ if frame.version != version => Err(Refusal::version(frame.version)),
            checked => checked.map_err(Refusal::malformed),
        };
        if let Err(refusal) = good {
            tracing::warn!(reason = %refusal, "a frame of the coordinator was refused");
            return outgoing.send(refuse(refusal)).await.map_err(|_| Ended::Closed);
        }
        if matches!(frame.body, Some(coordinator_frame::Body::Tunnel(_))) {
            // In order, and without waiting for anything.
            let _ = self.engine.call_over(self.number, frame).await;
            return Ok(());
        }
        let Ok(permit) = Arc::clone(&self.calls).try_acquire_owned() else {
            let busy =
                Refusal::unavailable("too many calls at once", "send fewer calls side by side");
            return outgoing.send(refuse(busy)).await.map_err(|_| Ended::Closed);
        };
        let (engine, number, outgoing) = (self.engine.clone(), self.number, outgoing.clone());
        let deadline = Duration::from_millis(self.config.limits.call_deadline_ms);
        // A call that has begun runs to its end, whoever still waits: what it has put on disk must also be taken into memory.
        let work = tokio::spawn(async move {
            let answer = engine.call_over(number, frame).await;
            drop(permit);
            answer
        });
        tokio::spawn(async move {
            let answer = match timeout(deadline, work).await {
                Ok(Ok(answer)) => answer,
                Ok(Err(_)) => Some(refuse(Refusal::internal("the call ended badly"))),
                Err(_) => Some(refuse(Refusal::unavailable(
                    "the call took too long",
                    "ask for the node's status before asking again",
                ))),
            };
            if let Some(answer) = answer {
                // A link that is gone takes no answer; the caller asks again.
                let _ = outgoing.send(answer).await;
            }
        });
        Ok(())
    }

    fn target(&self) -> Option<Target> {
        let now = self.coordinators.borrow();
        now.addresses().find(|addr| *addr == self.addr)?;
        let tls = &self.config.tls;
        let files = Files {
            ca: tls.ca.clone(),
            crl: tls.crl.clone(),
            cert: tls.cert.clone(),
            key: tls.key.clone(),
        };
        let cluster = self.engine.cluster().cluster_id.clone();
        let pins = now.pins.iter().map(|pin| SpkiPin::from_bytes(*pin));
        let pins = pins.collect();
        Some(Target::new(files, cluster, &self.addr, &now.server_name, pins))
    }
}

/// Between half of a pause and all of it, so that nodes do not come back in step.
fn jittered(pause: Duration) -> Duration {
    let mut byte = [0];
    // Without randomness the pause is merely the same every time.
    let _ = random(&mut byte);
    let [byte] = byte;
    pause.mul_f64(0.5 + f64::from(byte) / 512.0)
}

/// Stores the time while no call does, whether or not a coordinator is there.
async fn keep_time(engine: &Engine, config: &Config) {
    let mut ticks = ticks(config);
    loop {
        ticks.tick().await;
        if let Err(refusal) = engine.tick().await {
            tracing::error!(reason = %refusal, "the time could not be stored");
        }
    }
}

/// Looks after the pools while there is a coordinator: their runs need one.
async fn keep_pools(engine: &Engine) {
    let mut ticks = interval(FILL);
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

/// The version that the coordinator has chosen for what follows the greeting. One that was not offered is no choice.
fn agreed(challenge: &Challenge) -> Result<u32, Ended> {
    let chosen = Versions::said(challenge.version, challenge.version);
    Versions::OURS.common(chosen).map_err(Ended::Apart)
}

async fn post(
    outgoing: &mpsc::Sender<NodeFrame>,
    version: u32,
    body: node_frame::Body,
) -> Result<(), Ended> {
    let frame = NodeFrame { version, call_id: 0, body: Some(body) };
    outgoing.send(frame).await.map_err(|_| Ended::Closed)
}

fn hello(engine: &Engine) -> node_frame::Body {
    node_frame::Body::Hello(Hello {
        cluster_id: engine.cluster().cluster_id.as_str().to_owned(),
        node_id: engine.node().as_bytes().to_vec().into(),
        index: engine.index().get().into(),
        boot_id: engine.boot().to_vec().into(),
        software: SOFTWARE.to_owned(),
        lowest_version: Versions::OURS.lowest(),
        highest_version: Versions::OURS.highest(),
    })
}
