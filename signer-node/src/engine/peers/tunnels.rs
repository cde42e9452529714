//! The nested TLS sessions with other nodes: dialling, frame order and recovery.
//!
//! The node with the lower id dials. A sequence gap, a TLS error or a `reset` ends a session. The
//! dialling side starts another at the next tick, and every running ceremony resends its messages.
//!
//! A session uses one link to a coordinator, which relays it to the peer's link. If the peer is not
//! connected there, the coordinator answers with a `reset`, and the next session is tried over
//! another link.

use core::time::Duration;
use std::collections::BTreeMap;
use std::time::Instant;

use quorate_core::id::NodeId;
use quorate_core::roster::Roster;
use quorate_proto::limits::TUNNEL_DATA;
use quorate_proto::v1;
use quorate_proto::versions::Versions;
use quorate_tls::nested::{Fed, Tunnel, TunnelError, TunnelIdentity};
use tonic::codegen::Bytes;
use zeroize::Zeroizing;

use crate::seal::random;

/// The time after which a session in which the peer has not announced its versions is stalled.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// One live session.
struct PeerSession {
    /// The link that it uses.
    link: u32,
    /// The session's random id, chosen by the dialling node. A `reset` with an id of zeros asks its
    /// receiver to dial.
    connection: [u8; 16],
    tunnel: Tunnel,
    begun: Instant,
    sent: u64,
    received: u64,
    /// The versions that the peer has announced; `None` until it does.
    versions: Option<Versions>,
}

/// The choice of link for dialling a peer.
#[derive(Clone, Copy)]
enum Route {
    /// Use this link, over which the peer was last heard.
    Over(u32),
    /// Use the link after this one, over which the peer was unreachable.
    After(u32),
}

impl Route {
    /// Chooses one of the connected links, which are given in ascending order.
    fn choose(self, up: &[u32]) -> Option<u32> {
        let mut links = up.iter().copied();
        let wanted = match self {
            Self::Over(heard) => links.find(|link| *link == heard),
            Self::After(failed) => links.find(|link| *link > failed),
        };
        wanted.or_else(|| up.first().copied())
    }
}

/// One other node.
struct Peer {
    /// Its public identity key.
    key: [u8; 32],
    /// Set if this node dials the peer, and clear if the peer dials this node.
    dials: bool,
    route: Route,
    live: Option<PeerSession>,
}

/// A frame for the coordinator at the end of a link.
pub(crate) struct TunnelFrame {
    pub(crate) link: u32,
    pub(crate) frame: v1::Tunnel,
}

/// The result of receiving a frame.
#[derive(Default)]
pub(crate) struct ReceiveOutcome {
    /// Frames for coordinators.
    pub(crate) frames: Vec<TunnelFrame>,
    /// Complete messages from the peer.
    pub(crate) messages: Vec<Zeroizing<Vec<u8>>>,
    /// Set if a session began, so earlier messages must be resent.
    pub(crate) began: bool,
}

/// The sessions with all other nodes.
pub(crate) struct Tunnels {
    me: NodeId,
    identity: TunnelIdentity,
    peers: BTreeMap<NodeId, Peer>,
    breaks: u64,
    /// Set if a peer has asked for a session since this node last dialled.
    is_dial_requested: bool,
}

impl Tunnels {
    pub(crate) fn new(me: NodeId, identity: TunnelIdentity, roster: &Roster) -> Self {
        let others = roster.nodes().filter(|node| *node != me);
        let peers = others.filter_map(|node| {
            let key = *roster.get(&node)?.identity.as_bytes();
            Some((node, Peer { key, dials: me < node, route: Route::Over(0), live: None }))
        });
        Self { me, identity, peers: peers.collect(), breaks: 0, is_dial_requested: false }
    }

    /// Drops every session that used a closed link. The returned frames ask the dialling peers
    /// without a session to redial.
    pub(crate) fn forget(&mut self, link: u32, up: &[u32]) -> Vec<TunnelFrame> {
        for peer in self.peers.values_mut() {
            peer.live.take_if(|live| live.link == link);
        }
        self.breaks = self.breaks.wrapping_add(1);
        self.request_dials(up)
    }

    /// Ends the session with a node and refuses new ones. Returns whether it was a peer.
    pub(crate) fn remove(&mut self, node: &NodeId) -> bool {
        self.peers.remove(node).is_some()
    }

    /// The other nodes that have not been removed.
    pub(crate) fn peers(&self) -> impl Iterator<Item = NodeId> {
        self.peers.keys().copied()
    }

    /// Forgets the sessions whose handshake has stalled. After a lost handshake frame, both sides
    /// wait and send nothing, so neither sees a sequence gap.
    pub(crate) fn forget_stalled(&mut self) {
        for peer in self.peers.values_mut() {
            peer.live.take_if(|live| {
                live.versions.is_none() && live.begun.elapsed() > HANDSHAKE_TIMEOUT
            });
        }
    }

    /// Forgets every session.
    pub(crate) fn forget_all(&mut self) {
        self.peers.values_mut().for_each(|peer| peer.live = None);
    }

    /// Returns how often a link has opened or closed.
    pub(crate) const fn breaks(&self) -> u64 {
        self.breaks
    }

    pub(crate) const fn is_dial_requested(&self) -> bool {
        self.is_dial_requested
    }

    /// Asks the dialling peers without a session to start one.
    pub(crate) fn request_dials(&self, up: &[u32]) -> Vec<TunnelFrame> {
        let waiting = self.peers.iter();
        let waiting = waiting.filter(|(_, peer)| !peer.dials && peer.live.is_none());
        waiting.flat_map(|(node, _)| ask_to_dial(self.me, *node, up)).collect()
    }

    /// Dials every peer that this node dials and has no session with. `up` lists the connected
    /// links in order.
    pub(crate) fn dial(&mut self, up: &[u32]) -> Vec<(NodeId, Vec<TunnelFrame>)> {
        self.is_dial_requested = false;
        let me = self.me;
        let identity = &self.identity;

        let idle = self.peers.iter_mut().filter(|(_, peer)| peer.dials && peer.live.is_none());
        idle.filter_map(|(node, peer)| {
            let link = peer.route.choose(up)?;
            let mut connection = [0; 16];
            random(&mut connection).ok()?;
            let (tunnel, first) = Tunnel::dial(identity, &peer.key).ok()?;
            let live = peer.live.insert(PeerSession::new(link, connection, tunnel));
            Some((*node, live.frames(me, *node, first)))
        })
        .collect()
    }

    /// Sends a message if there is a session; otherwise it is resent when one begins. Without a
    /// session, the accepting side asks the peer to dial: the peer may think that the session is
    /// still up, and may have nothing more to send.
    pub(crate) fn send(&mut self, to: &NodeId, message: &[u8], up: &[u32]) -> Vec<TunnelFrame> {
        self.send_all(to, &[message], up)
    }

    /// Like [`Self::send`], packing the messages into as few frames as possible.
    pub(crate) fn send_all(
        &mut self,
        to: &NodeId,
        messages: &[impl AsRef<[u8]>],
        up: &[u32],
    ) -> Vec<TunnelFrame> {
        let me = self.me;
        let Some(peer) = self.peers.get_mut(to) else {
            return Vec::new();
        };
        let Some(live) = peer.live.as_mut() else {
            return if peer.dials { Vec::new() } else { ask_to_dial(me, *to, up).collect() };
        };

        let records = messages.iter().map(|message| live.tunnel.send(message.as_ref()));
        match records.collect::<Result<Vec<_>, _>>() {
            Ok(mut records) if records.len() == 1 => {
                live.frames(me, *to, records.pop().unwrap_or_default())
            }
            Ok(records) => live.frames(me, *to, records.concat()),
            Err(error) => {
                tracing::warn!(peer = %to, %error, "a message to a peer could not be sent");
                peer.live = None;
                Vec::new()
            }
        }
    }

    /// Returns the versions that a peer has announced in the current session.
    pub(crate) fn versions(&self, peer: &NodeId) -> Option<Versions> {
        self.peers.get(peer)?.live.as_ref()?.versions
    }

    /// Returns the link that the session with a peer uses.
    pub(crate) fn link_to(&self, peer: &NodeId) -> Option<u32> {
        Some(self.peers.get(peer)?.live.as_ref()?.link)
    }

    /// Records a peer's versions for the duration of the session.
    pub(crate) fn note_versions(&mut self, peer: &NodeId, versions: Versions) {
        let live = self.peers.get_mut(peer).and_then(|peer| peer.live.as_mut());
        if let Some(live) = live {
            live.versions = Some(versions);
        }
    }

    /// Handles a frame relayed over a link. Drops frames from unknown nodes or for other nodes.
    pub(crate) fn receive(
        &mut self,
        link: u32,
        frame: &v1::Tunnel,
    ) -> Option<(NodeId, ReceiveOutcome)> {
        let from = NodeId::from_bytes(frame.from.as_ref().try_into().ok()?);
        let connection: [u8; 16] = frame.connection.as_ref().try_into().ok()?;
        if frame.to.as_ref() != self.me.as_bytes().as_slice() || frame.data.len() > TUNNEL_DATA {
            return None;
        }

        let me = self.me;
        let identity = &self.identity;
        let peer = self.peers.get_mut(&from)?;
        let is_current_session = peer
            .live
            .as_ref()
            .is_some_and(|live| live.link == link && live.connection == connection);
        let is_dial_request = connection == [0; 16];

        if frame.reset {
            if is_current_session || peer.dials && is_dial_request {
                peer.live = None;
                // Only the peer itself requests a dial; any other reset may come from a relay that
                // cannot reach it.
                peer.route = if is_dial_request { Route::Over(link) } else { Route::After(link) };
                self.is_dial_requested |= is_dial_request;
            }
            return Some((from, ReceiveOutcome::default()));
        }

        peer.route = Route::Over(link);
        let mut began = false;
        if !is_current_session {
            if peer.dials || frame.seq != 0 {
                return Some((
                    from,
                    ReceiveOutcome {
                        frames: vec![reset_frame(link, me, from, connection)],
                        ..ReceiveOutcome::default()
                    },
                ));
            }
            let tunnel = Tunnel::accept(identity, &peer.key).ok()?;
            peer.live = Some(PeerSession::new(link, connection, tunnel));
            began = true;
        }

        let live = peer.live.as_mut()?;
        let fed = live.feed(frame);
        match fed {
            Ok(fed) => {
                let frames = live.frames(me, from, fed.send);
                if fed.closed {
                    peer.live = None;
                }
                Some((from, ReceiveOutcome { frames, messages: fed.messages, began }))
            }
            Err((error, last)) => {
                tracing::warn!(peer = %from, %error, "the session with a peer broke");
                let mut frames = live.frames(me, from, last);
                frames.push(reset_frame(link, me, from, connection));
                peer.live = None;
                Some((from, ReceiveOutcome { frames, ..ReceiveOutcome::default() }))
            }
        }
    }
}

impl PeerSession {
    fn new(link: u32, connection: [u8; 16], tunnel: Tunnel) -> Self {
        Self {
            link,
            connection,
            tunnel,
            begun: Instant::now(),
            sent: 0,
            received: 0,
            versions: None,
        }
    }

    fn feed(&mut self, frame: &v1::Tunnel) -> Result<Fed, (TunnelError, Vec<u8>)> {
        if frame.seq != self.received {
            return Err((TunnelError::Truncated, Vec::new()));
        }
        self.received = self.received.saturating_add(1);
        self.tunnel.feed(&frame.data).map_err(|failed| (failed.error, failed.send))
    }

    fn frames(&mut self, me: NodeId, to: NodeId, bytes: Vec<u8>) -> Vec<TunnelFrame> {
        let bytes = Bytes::from(bytes);
        let cut = bytes.chunks(TUNNEL_DATA).map(|outgoing| {
            let seq = self.sent;
            self.sent = self.sent.saturating_add(1);
            let frame = v1::Tunnel {
                from: me.as_bytes().to_vec().into(),
                to: to.as_bytes().to_vec().into(),
                connection: self.connection.to_vec().into(),
                seq,
                data: bytes.slice_ref(outgoing),
                reset: false,
            };
            TunnelFrame { link: self.link, frame }
        });
        cut.collect()
    }
}

/// Asks a peer to dial this node. The request goes over every link, because it is unknown which one
/// reaches the peer.
fn ask_to_dial(me: NodeId, to: NodeId, up: &[u32]) -> impl Iterator<Item = TunnelFrame> {
    up.iter().map(move |link| reset_frame(*link, me, to, [0; 16]))
}

fn reset_frame(link: u32, me: NodeId, to: NodeId, connection: [u8; 16]) -> TunnelFrame {
    let frame = v1::Tunnel {
        from: me.as_bytes().to_vec().into(),
        to: to.as_bytes().to_vec().into(),
        connection: connection.to_vec().into(),
        seq: 0,
        data: Vec::new().into(),
        reset: true,
    };
    TunnelFrame { link, frame }
}

#[cfg(test)]
mod tests {
    use quorate_core::group::{Point, Ristretto255, Scalar};
    use quorate_core::id::PartyIndex;
    use quorate_core::identity::IdentityKey;
    use quorate_core::roster::Member;

    use super::*;

    fn exchange(index: u16) -> [u8; 32] {
        let point = Point::<Ristretto255>::mul_base(&Scalar::from_u64(index.into()));
        point.encode().as_slice().try_into().unwrap()
    }

    fn pair() -> (Tunnels, Tunnels) {
        let seeds = [[1; 32], [2; 32], [3; 32]];
        let keys = seeds.map(|seed| IdentityKey::from_seed(Zeroizing::new(seed)));
        let member = |(index, key): (u16, &IdentityKey)| Member {
            index: PartyIndex::new(index).unwrap(),
            identity: key.public(),
            exchange: exchange(index),
        };
        let roster = Roster::new((1..).zip(&keys).map(member)).unwrap();
        let tunnels = |at: usize| {
            let identity = TunnelIdentity::from_seed(&Zeroizing::new(seeds[at])).unwrap();
            Tunnels::new(keys[at].public().node_id(), identity, &roster)
        };
        let first = tunnels(0);
        let second = tunnels(1);
        if first.me < second.me { (first, second) } else { (second, first) }
    }

    /// Exchanges frames until none is left, and returns the messages that each side received.
    fn settle(
        dialler: &mut Tunnels,
        acceptor: &mut Tunnels,
        first: Vec<TunnelFrame>,
    ) -> Vec<Zeroizing<Vec<u8>>> {
        let mut frames = first;
        let mut heard = Vec::new();
        while let Some(outgoing) = (!frames.is_empty()).then(|| frames.remove(0)) {
            let to_acceptor = outgoing.frame.to.as_ref() == acceptor.me.as_bytes().as_slice();
            let end = if to_acceptor { &mut *acceptor } else { &mut *dialler };
            if let Some((_, outcome)) = end.receive(outgoing.link, &outgoing.frame) {
                frames.extend(outcome.frames);
                heard.extend(outcome.messages);
            }
        }
        heard
    }

    fn dial(dialler: &mut Tunnels, to: &NodeId, up: &[u32]) -> Vec<TunnelFrame> {
        let all = dialler.dial(up).into_iter();
        all.filter(|(node, _)| node == to).flat_map(|(_, frames)| frames).collect()
    }

    /// Returns the answer of a relay that cannot reach the other node.
    fn unreachable(outgoing: &TunnelFrame) -> v1::Tunnel {
        v1::Tunnel {
            from: outgoing.frame.to.clone(),
            to: outgoing.frame.from.clone(),
            connection: outgoing.frame.connection.clone(),
            reset: true,
            ..v1::Tunnel::default()
        }
    }

    #[test]
    fn a_peer_is_dialled_over_the_next_link_until_one_reaches_it_and_there_again() {
        let (mut dialler, mut acceptor) = pair();
        let to = acceptor.me;
        let up = [0, 1, 2];
        for link in [0, 1] {
            let first = dial(&mut dialler, &to, &up);
            assert!(!first.is_empty() && first.iter().all(|outgoing| outgoing.link == link));
            dialler.receive(link, &unreachable(&first[0]));
        }
        let first = dial(&mut dialler, &to, &up);
        settle(&mut dialler, &mut acceptor, first);
        let hello = acceptor.send(&dialler.me, b"one", &up);
        assert!(hello.iter().all(|outgoing| outgoing.link == 2));
        assert_eq!(*settle(&mut dialler, &mut acceptor, hello)[0], b"one");

        // Closing a link ends only its own sessions.
        let from = dialler.me;
        let is_dial_request = |frames: Vec<TunnelFrame>| -> Vec<TunnelFrame> {
            let own = frames.into_iter();
            own.filter(|outgoing| outgoing.frame.to == from.as_bytes().as_slice()).collect()
        };
        assert!(is_dial_request(acceptor.forget(0, &[1, 2])).is_empty());
        dialler.forget(1, &[2]);
        assert!(dial(&mut dialler, &to, &[2]).is_empty());
        // The accepting side asks over every link; the peer dials over the one on which it received
        // the request.
        let asked = is_dial_request(acceptor.forget(2, &[1, 3]));
        assert_eq!(asked.iter().map(|outgoing| outgoing.link).collect::<Vec<_>>(), [1, 3]);
        settle(&mut dialler, &mut acceptor, asked);
        let again = dial(&mut dialler, &to, &[0, 1, 3]);
        assert!(!again.is_empty() && again.iter().all(|outgoing| outgoing.link == 3));
    }

    #[test]
    fn a71_a_session_broken_on_one_side_reconnects_when_that_side_sends() {
        let (mut dialler, mut acceptor) = pair();
        let from = dialler.me;
        let to = acceptor.me;
        let first = dial(&mut dialler, &to, &[0]);
        settle(&mut dialler, &mut acceptor, first);
        let hello = acceptor.send(&from, b"one", &[0]);
        assert_eq!(*settle(&mut dialler, &mut acceptor, hello)[0], b"one");

        let forged = v1::Tunnel {
            from: from.as_bytes().to_vec().into(),
            to: to.as_bytes().to_vec().into(),
            connection: vec![8; 16].into(),
            seq: 0,
            data: vec![1; 64].into(),
            reset: false,
        };
        let forged = TunnelFrame { link: 0, frame: forged };
        settle(&mut dialler, &mut acceptor, vec![forged]);
        let noticed = dial(&mut dialler, &to, &[0]);
        assert!(noticed.is_empty(), "it noticed nothing");
        let lost = acceptor.send(&from, b"two", &[0]);
        assert!(settle(&mut dialler, &mut acceptor, lost).is_empty());
        let again = dial(&mut dialler, &to, &[0]);
        assert!(!again.is_empty(), "it was asked to dial again");
        settle(&mut dialler, &mut acceptor, again);
        let said_again = acceptor.send(&from, b"two", &[0]);
        assert_eq!(*settle(&mut dialler, &mut acceptor, said_again)[0], b"two");
    }
}
