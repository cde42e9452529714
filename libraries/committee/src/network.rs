//! Keeps one connection to each peer. It carries `u32 length | message`; length 0 is a heartbeat.

use std::convert::Infallible;
use std::future::pending;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_core::roster::Member;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{AbortHandle, JoinSet, coop};
use tokio::time::{Instant, sleep, timeout};

use crate::limits::{
    CONNECTION_BUFFER, HEARTBEAT_INTERVAL, MAX_HANDSHAKES, PROTOCOL_WARNING_INTERVAL,
    RETRY_INTERVAL, deadline_after,
};
use crate::lock;
use crate::message::{MAX_MESSAGE, Message};
use crate::node::Node;
use crate::pair_link::PairLink;
use crate::router::{Budget, Buffered};
use crate::tls::{self, Stream, TlsIdentity};

/// Queued messages are written together up to this size, so that they share TLS records and packets.
const WRITE_BYTES: usize = 64 << 10;

/// Dials the higher members, and accepts the lower. Dropping the future closes every connection.
pub(crate) async fn run(node: Arc<Node>, listener: TcpListener, identity: TlsIdentity) {
    let identity = Arc::new(identity);
    let mut connections = JoinSet::new();
    for peer in node.peers().into_iter().filter(|peer| *peer > node.index) {
        connections.spawn(dial(Arc::clone(&node), peer, Arc::clone(&identity)));
    }

    let limit = node.timeouts.silence();
    let mut handshakes = JoinSet::new();
    let mut unfinished = Vec::new();
    let mut next_warning = Instant::now();
    loop {
        tokio::select! {
            biased;
            Some(_) = connections.join_next() => {}
            Some(finished) = handshakes.join_next() => match finished {
                Ok((_, Ok((peer, stream)))) => {
                    connections.spawn(serve::<Stream>(Arc::clone(&node), peer, stream));
                }
                Ok((source, Err(error))) => log_failed_handshake(source, &error, &mut next_warning),
                Err(_evicted) => {}
            },
            accepted = listener.accept() => match accepted {
                Ok((socket, source)) => {
                    evict_handshake(&mut unfinished);
                    let identity = Arc::clone(&identity);
                    let members = lower_members(&node);
                    let handshake = async move {
                        let accepted = timeout(limit, identity.accept(socket, &members)).await;
                        (source.ip(), accepted.unwrap_or_else(|elapsed| Err(elapsed.into())))
                    };
                    unfinished.push((source.ip(), handshakes.spawn(handshake)));
                }
                Err(error) => {
                    tracing::warn!(%error, "accepting a connection failed; will retry");
                    sleep(RETRY_INTERVAL).await;
                }
            },
        }
    }
}

fn lower_members(node: &Node) -> Vec<Member> {
    let members = node.members();
    (1..node.index).filter_map(|peer| Some(members.reachable(peer)?.0)).collect()
}

fn log_failed_handshake(source: IpAddr, error: &io::Error, next_warning: &mut Instant) {
    if error.kind() == io::ErrorKind::Unsupported && Instant::now() >= *next_warning {
        *next_warning = deadline_after(PROTOCOL_WARNING_INTERVAL);
        tracing::warn!(%source, %error, "connection refused");
    } else {
        tracing::debug!(%source, %error, "TLS handshake failed");
    }
}

/// At the limit, ends the oldest handshake of the address that has the most.
fn evict_handshake(unfinished: &mut Vec<(IpAddr, AbortHandle)>) {
    unfinished.retain(|(_, task)| !task.is_finished());
    if unfinished.len() < MAX_HANDSHAKES {
        return;
    }
    let count = |source| unfinished.iter().filter(|(other, _)| *other == source).count();
    let oldest_last = unfinished.iter().enumerate().rev();
    if let Some((position, _)) = oldest_last.max_by_key(|(_, (source, _))| count(*source)) {
        unfinished.remove(position).1.abort();
    }
}

async fn dial(node: Arc<Node>, peer: u16, identity: Arc<TlsIdentity>) {
    let mut logged = None;
    loop {
        let members = node.members();
        let Some((member, address)) = members.reachable(peer) else {
            sleep(RETRY_INTERVAL).await;
            continue;
        };
        let connecting = async {
            let mut stream = tls::connect(identity.client(&member)?, address).await?;
            // In TLS 1.3, only the first data shows that the server has accepted the client's key.
            match stream.read_u32().await? {
                0 => Ok((member, stream)),
                _ => Err(io::Error::other("the first message is not a heartbeat")),
            }
        };
        let connected = timeout(node.timeouts.silence(), connecting).await;
        match connected.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok((authenticated, stream)) => {
                logged = None;
                serve(Arc::clone(&node), authenticated, stream).await;
            }
            Err(error) if logged == Some(error.kind()) => {}
            Err(error) => {
                logged = Some(error.kind());
                let message = match error.kind() {
                    io::ErrorKind::Unsupported => "cannot connect",
                    _ => "cannot connect; check the members files",
                };
                tracing::warn!(peer, address, %error, "{message}");
            }
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Carries messages over an authenticated stream until it fails or is replaced.
pub(crate) async fn serve<S: AsyncRead + AsyncWrite>(
    node: Arc<Node>,
    authenticated: Member,
    stream: S,
) {
    let serial = lock(&node.router).next_serial();
    let (pair_link, signing) = PairLink::open(&node, &authenticated, serial);
    let peer = pair_link.peer;
    let link = {
        let mut router = lock(&node.router);
        // The members may have changed during the handshake.
        if node.members().reachable(peer).is_none_or(|(member, _)| member != authenticated) {
            return;
        }
        router.connect(Arc::clone(&pair_link))
    };
    let connection = Connection(pair_link);
    tracing::info!(peer, "member connected");

    let sign_on_channels = async {
        signing.await;
        pending().await
    };
    let (reader, writer) = tokio::io::split(stream);
    let Err::<Infallible, _>(error) = tokio::select! {
        biased;
        _ = link.closed => Err(io::Error::other("the peer reconnected, does not read, or was changed")),
        result = write_messages(writer, link.outgoing) => result,
        result = sign_on_channels => result,
        result = connection.read_messages(reader) => result,
    };
    tracing::warn!(peer, %error, "member disconnected");

    drop(connection);
    node.signers.close_channels(peer, |channel| channel.connection == serial).await;
}

/// A registered connection. Dropping it ends the attempts that depend on it.
struct Connection(Arc<PairLink>);

impl Connection {
    async fn read_messages(&self, mut reader: impl AsyncRead + Unpin) -> io::Result<Infallible> {
        let budget = Budget::new(CONNECTION_BUFFER);
        let timeouts = self.0.node.timeouts;
        let silence = timeouts.silence();
        loop {
            // Data that TLS has buffered is always ready, so a flood would not yield by itself.
            coop::consume_budget().await;
            let length = match usize::try_from(timeout(silence, reader.read_u32()).await??) {
                Ok(0) => continue,
                Ok(length @ ..=MAX_MESSAGE) => length,
                _ => return Err(io::Error::other("the peer's message is too long")),
            };
            let charge = budget.charge(length);
            let charge = charge.ok_or_else(|| io::Error::other("the peer sends too much"))?;

            let body = read_body(&mut reader, length, silence);
            let bytes = timeout(timeouts.message(), body).await??;
            let message = Message::decode(&bytes).map_err(io::Error::other)?;
            self.0.dispatch(message, charge)?;
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let link = &self.0;
        link.close();
        let mut router = lock(&link.node.router);
        if router.connection(link.peer) == Some(link.serial) {
            router.disconnect(link.peer);
        }
    }
}

/// Reads `length` bytes. A long message may take any time on a slow link, unless its bytes stop.
async fn read_body(
    mut reader: impl AsyncRead + Unpin,
    length: usize,
    silence: Duration,
) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    let mut missing = bytes.as_mut_slice();
    while !missing.is_empty() {
        if timeout(silence, reader.read_buf(&mut missing)).await?? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(bytes)
}

/// Writes a heartbeat first, and again whenever the queue stays empty.
async fn write_messages(
    mut writer: impl AsyncWrite + Unpin,
    mut outgoing: UnboundedReceiver<Buffered<Vec<u8>>>,
) -> io::Result<Infallible> {
    let mut message = Vec::new();
    loop {
        let mut bytes = with_length(&message)?;
        while bytes.len() < WRITE_BYTES
            && let Ok(queued) = outgoing.try_recv()
        {
            bytes.extend(with_length(&queued.value)?);
        }
        writer.write_all(&bytes).await?;
        writer.flush().await?;

        message = match timeout(HEARTBEAT_INTERVAL, outgoing.recv()).await {
            Ok(queued) => queued.ok_or(io::ErrorKind::ConnectionAborted)?.value,
            Err(_idle) => Vec::new(),
        };
    }
}

fn with_length(message: &[u8]) -> io::Result<Vec<u8>> {
    let length = u32::try_from(message.len()).map_err(io::Error::other)?;
    Ok([length.to_be_bytes().as_slice(), message].concat())
}
