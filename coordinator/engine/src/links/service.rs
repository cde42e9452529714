//! The gRPC service that accepts links.

use std::{net::SocketAddr, sync::Arc};

use quorate_proto::{
    frames::Answer,
    v1::{
        CoordinatorFrame, Failure, FailureCode, NodeFrame, node_frame, node_link_server::NodeLink,
    },
};
use quorate_tls::identity::{Peer, Role};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::{
    LinkEvent, Links, batches, handshake,
    link::{self, Link, Outgoing},
    relay,
};
use crate::tasks::Tasks;

/// Serves `NodeLink`.
#[derive(Clone, Debug)]
pub struct LinkService {
    links: Arc<Links>,
    tasks: Tasks,
}

impl LinkService {
    #[must_use]
    pub const fn new(links: Arc<Links>, tasks: Tasks) -> Self {
        Self { links, tasks }
    }
}

#[tonic::async_trait]
impl NodeLink for LinkService {
    type LinkStream = ReceiverStream<Result<CoordinatorFrame, Status>>;

    async fn link(
        &self,
        request: Request<Streaming<NodeFrame>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let peer = request.extensions().get::<Peer>().map(|peer| (peer.role, peer.addr));
        let Some((Role::Node(certificate), connection)) = peer else {
            let failure = Failure::new(FailureCode::NotAuthorised, "only nodes may open a link");
            return Err(failure.hint("use a node's certificate").into());
        };
        let permit = Arc::clone(&self.links.handshakes).try_acquire_owned().map_err(|_| {
            let failure =
                Failure::new(FailureCode::Unavailable, "too many handshakes are in progress");
            Status::from(failure.hint("dial again in a second"))
        })?;

        let (out, outgoing) =
            mpsc::channel(self.links.config.queue.saturating_add(batches::MAX_UNANSWERED_CALLS));
        let links = Arc::clone(&self.links);
        self.tasks.spawn(run(links, certificate, connection, request.into_inner(), out, permit));
        Ok(Response::new(ReceiverStream::new(outgoing)))
    }
}

/// Runs a link from handshake to disconnection.
async fn run(
    links: Arc<Links>,
    certificate: u16,
    connection: SocketAddr,
    mut stream: Streaming<NodeFrame>,
    out: Outgoing,
    permit: OwnedSemaphorePermit,
) {
    let handshake = handshake::authenticate(&links, certificate, &mut stream, &out);
    let authenticated = match tokio::time::timeout(links.config.hello_timeout, handshake).await {
        Ok(Ok(authenticated)) => authenticated,
        Ok(Err(status)) => {
            let hint = Failure::from(&status).hint;
            tracing::warn!(certificate, reason = status.message(), hint, "link refused");
            // The refusal is only for the node's log, so its delivery does not matter.
            let _unread = out.try_send(Err(status));
            return;
        }
        Err(_) => {
            tracing::warn!(certificate, "link refused: no proof in time");
            let failure = Failure::new(FailureCode::TimedOut, "no proof of identity in time");
            let _unread = out.try_send(Err(failure.hint("dial again").into()));
            return;
        }
    };
    drop(permit);

    let link = Arc::new(Link::new(authenticated, connection, out));
    links.register(&link);
    tracing::info!(
        node = link.index(),
        software = link.software(),
        version = link.version(),
        "node connected"
    );

    let heartbeats = tokio::spawn(link::keep_alive(Arc::clone(&links), Arc::clone(&link)));
    let sender = tokio::spawn(batches::send_batches(Arc::clone(&link)));
    links.report(LinkEvent::Connected(Arc::clone(&link))).await;
    listen(&links, &link, &mut stream).await;

    link.close();
    heartbeats.abort();
    sender.abort();
    links.restarts.on_disconnected(link.index());
    links.remove(&link);
    tracing::info!(node = link.index(), "node disconnected");
    links.report(LinkEvent::Disconnected(link)).await;
}

async fn listen(links: &Links, link: &Arc<Link>, stream: &mut Streaming<NodeFrame>) {
    loop {
        let frame = tokio::select! {
            frame = stream.message() => frame,
            () = link.closed().cancelled() => return,
        };
        match frame {
            Ok(Some(frame)) => {
                if let Err(reason) = route_frame(links, link, frame).await {
                    tracing::warn!(node = link.index(), reason, "closing the link");
                    return;
                }
            }
            Ok(None) => return,
            Err(status) => {
                tracing::info!(node = link.index(), reason = status.message(), "the link broke");
                return;
            }
        }
    }
}

/// Passes a frame to its pending call, the relay or the engine. An error ends the link.
async fn route_frame(
    links: &Links,
    link: &Arc<Link>,
    frame: NodeFrame,
) -> Result<(), &'static str> {
    if frame.version != link.version() {
        return Err("frame has the wrong version");
    }
    if let Err(error) = frame.check() {
        tracing::warn!(node = link.index(), %error, "bad frame");
        return Err("frame is too large or empty");
    }

    let call_id = frame.call_id;
    let body = match frame.into_answer().ok_or("frame has no body")? {
        Answer::Body(body) => body,
        Answer::Refusal(failure, _) if call_id == 0 => node_frame::Body::Failure(*failure),
        answer => {
            link.answer(call_id, answer);
            return Ok(());
        }
    };

    match body {
        node_frame::Body::Tunnel(piece) => relay::forward(links, link, piece),
        node_frame::Body::Hello(_) | node_frame::Body::HelloProof(_) => {
            return Err("repeated handshake");
        }
        // Key generation progress is routed to its ceremony even if it also answers a call.
        node_frame::Body::DkgProgress(_) => {
            links.report(LinkEvent::Message(Arc::clone(link), Box::new(body.clone()))).await;
            if call_id != 0 {
                link.answer(call_id, Answer::Body(body));
            }
        }
        _ if call_id != 0 => link.answer(call_id, Answer::Body(body)),
        node_frame::Body::Status(status) => link.note_status(status),
        _ => links.report(LinkEvent::Message(Arc::clone(link), Box::new(body))).await,
    }
    Ok(())
}
