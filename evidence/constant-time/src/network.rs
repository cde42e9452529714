//! Message delivery among the sessions of one process.

use std::collections::VecDeque;

use quorate_core::Error;
use quorate_core::constant_time::declassify;
use quorate_core::envelope::{Envelope, Kind, sign_drafts};
use quorate_core::pair::extension::Extension;
use quorate_core::roster::Roster;
use quorate_core::session::{Inbound, Ready, Recipient, Session, Step};

use crate::committee::Node;

pub const NOW_MS: u64 = 0;
pub const TIMEOUT_MS: u64 = 1;

/// Returns the recipient's copy of a message. The sender's own values stay secret.
pub fn transmit(bytes: &[u8]) -> Vec<u8> {
    let copy = bytes.to_vec();
    declassify("message", copy.as_slice());
    copy
}

/// Like [`transmit`], but a zero share stays secret: it is the one secret that travels without
/// encryption of its own, inside the channel of two nodes.
fn transmit_envelope(roster: &Roster, bytes: &[u8]) -> Result<Vec<u8>, Error> {
    const PAIR_ID_BYTES: usize = 32;
    let mut copy = transmit(bytes);
    let envelope = Envelope::open(roster, &copy)?;
    if envelope.header().kind == Kind::EcdsaExtend {
        let zero_share = &envelope.body()[PAIR_ID_BYTES + Extension::BYTES..];
        let start = zero_share.as_ptr().addr() - envelope.as_bytes().as_ptr().addr();
        let end = start + zero_share.len();
        copy[start..end].copy_from_slice(&bytes[start..end]);
    }
    Ok(copy)
}

/// Runs one session on each node, and returns the outputs in the order of `nodes`.
pub fn run<S: Session>(
    roster: &Roster,
    nodes: &[Node],
    mut start: impl FnMut(&Node) -> Result<(S, Step<S::Output>), Error>,
) -> Result<Vec<S::Output>, Error> {
    let (mut sessions, mut steps, mut outputs) = (Vec::new(), VecDeque::new(), Vec::new());
    for (position, node) in nodes.iter().enumerate() {
        let (session, step) = start(node)?;
        sessions.push(session);
        steps.push_back((position, step));
        outputs.push(None);
    }
    while let Some((sender, step)) = steps.pop_front() {
        let mut effects = match step.split() {
            Ready::Now(effects) => effects,
            Ready::AfterWrite(write, held) => held.release(write.stored())?,
        };
        if effects.output.is_some() {
            outputs[sender] = effects.output;
        }
        sign_drafts(&nodes[sender].identity, effects.send.iter_mut().map(|it| &mut it.bytes));
        for message in effects.send {
            let bytes = transmit_envelope(roster, &message.bytes)?;
            for (to, session) in sessions.iter_mut().enumerate().filter(|(to, _)| *to != sender) {
                if [Recipient::Everyone, Recipient::One(nodes[to].id)].contains(&message.to) {
                    let input = Inbound { from: nodes[sender].id, bytes: bytes.clone() };
                    steps.push_back((to, session.handle(input, NOW_MS)?));
                }
                while session.deadline_ms() == Some(NOW_MS) {
                    steps.push_back((to, session.tick(NOW_MS)?));
                }
            }
        }
    }
    Ok(outputs.into_iter().map(|output| output.expect("honest sessions finish")).collect())
}
