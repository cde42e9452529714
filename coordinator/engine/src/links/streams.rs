//! Auxiliary streams beside the links, such as those on which nodes provide signed transaction
//! summaries.
//!
//! A stream belongs to its connection and is found through that connection's authenticated link. A
//! peer with only a node's certificate is therefore never called, and cannot replace the node's own
//! stream.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    net::SocketAddr,
    sync::Arc,
};

use parking_lot::Mutex;
use quorate_proto::{
    metadata::summary_version,
    v1::{Failure, FailureCode, ReadingAnswer, ReadingCall, node_reader_server::NodeReader},
};
use quorate_tls::identity::{Peer, RoleKind};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::Link;
use crate::tasks::Tasks;

/// Maximum queued calls per node. Further calls get no answer.
const QUEUE: usize = 64;

struct QueuedCall<C, A> {
    call: C,
    answer: oneshot::Sender<A>,
}

type Table<C, A> = BTreeMap<SocketAddr, mpsc::Sender<QueuedCall<C, A>>>;

/// Serves `NodeReader`, whose streams carry transaction summaries.
pub(crate) type SummaryStreams = Streams<ReadingCall, ReadingAnswer>;

/// The streams of one service, with its calls and answers; at most one for each connection.
#[derive(Clone, Debug)]
pub struct Streams<C, A> {
    streams: Arc<Mutex<Table<C, A>>>,
    tasks: Tasks,
    stopping: CancellationToken,
}

impl<C: Clone + Send + 'static, A: Clone + Send + 'static> Streams<C, A> {
    pub(crate) fn new(tasks: Tasks, stopping: CancellationToken) -> Self {
        Self { streams: Arc::default(), tasks, stopping }
    }

    /// Calls the node of a link. Returns `None` at once if it has no stream. The caller applies
    /// the timeout.
    pub(crate) async fn ask(&self, link: &Link, call: C) -> Option<A> {
        let (answer, answered) = oneshot::channel();
        let stream = self.streams.lock().get(&link.connection())?.clone();
        stream.try_send(QueuedCall { call, answer }).ok()?;
        answered.await.ok()
    }

    /// Registers a node's stream. `what` names its content in error messages.
    pub(super) fn serve(
        &self,
        request: Request<Streaming<A>>,
        what: &str,
    ) -> Result<Response<ReceiverStream<Result<C, Status>>>, Status> {
        let peer = request.extensions().get::<Peer>();
        let node = peer.filter(|peer| peer.role.kind() == RoleKind::Node);
        let Some(connection) = node.map(|peer| peer.addr) else {
            let failure =
                Failure::new(FailureCode::NotAuthorised, format!("only nodes give {what}"));
            return Err(failure.hint("use a node's certificate").into());
        };

        let (stream, queue) = mpsc::channel(QUEUE);
        if let Entry::Vacant(entry) = self.streams.lock().entry(connection) {
            entry.insert(stream);
        } else {
            let failure = Failure::new(
                FailureCode::Conflict,
                format!("this connection offers {what} already"),
            );
            return Err(failure.hint("dial again").into());
        }

        let (calls, outgoing) = mpsc::channel(1);
        let service = self.clone();
        self.tasks.spawn(async move {
            let forwarding = forward(queue, calls, request.into_inner());
            service.stopping.run_until_cancelled(forwarding).await;
            service.streams.lock().remove(&connection);
        });
        Ok(Response::new(ReceiverStream::new(outgoing)))
    }
}

#[tonic::async_trait]
impl NodeReader for SummaryStreams {
    type OfferStream = ReceiverStream<Result<ReadingCall, Status>>;

    async fn offer(
        &self,
        request: Request<Streaming<ReadingAnswer>>,
    ) -> Result<Response<Self::OfferStream>, Status> {
        // A node of 0.2.0 also offers version 1, and accepts this answer.
        if !summary_version::is_marked(request.metadata()) {
            return Err(Status::unimplemented("only version 2 of summaries is requested"));
        }
        self.serve(request, "readings")
    }
}

/// Forwards calls one at a time, until the stream ends or sends an unsolicited message. Nothing is
/// left unread in the connection, where it would block the link.
async fn forward<C, A>(
    mut queue: mpsc::Receiver<QueuedCall<C, A>>,
    calls: mpsc::Sender<Result<C, Status>>,
    mut answers: Streaming<A>,
) -> Option<()> {
    loop {
        let QueuedCall { call, answer } = tokio::select! {
            queued = queue.recv() => queued?,
            _ = answers.message() => return None,
        };
        if !answer.is_closed() {
            calls.send(Ok(call)).await.ok()?;
            let _too_late = answer.send(answers.message().await.ok()??);
        }
    }
}
