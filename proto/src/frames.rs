//! The frames of the node link, the stream on which a coordinator calls a node and the node
//! answers.

#[cfg(not(quorate_node_only))]
mod coordinator;

use prost::Message as _;
use quorate_policy::optional_families::OptionalFamilies;
use quorate_policy::payload::{MAX_ROUNDS, PayloadKind};
use sha2::{Digest as _, Sha256};

use crate::cause::Cause;
use crate::limits::{self, FrameError};
use crate::non_signing::max_evidence;
use crate::v1::{
    self, ChainFamilies, Closing, CoordinatorFrame, NodeFrame, NodeReply, coordinator_frame,
    node_frame, node_query, node_reply, transfer_call,
};

/// The size limit of a [`Closing`], in bytes. It fits 255 sets of 32 quota holders.
const MAX_CLOSING: usize = 256 << 10;

/// The content of a coordinator's frame.
#[derive(Clone, Debug, PartialEq)]
pub enum Call {
    /// A message of the field `body`.
    Body(coordinator_frame::Body),
    /// A call about a transfer.
    Transfer(transfer_call::Kind),
    /// A query.
    Query(node_query::Kind),
}

/// The content of a node's frame.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "nearly every answer is a body")]
pub enum Answer {
    /// A message of the field `body`, other than a failure.
    Body(node_frame::Body),
    /// The answer to [`v1::Close`]: the node's commitment never to acknowledge or sign a transfer.
    Closing(Closing),
    /// The answer to a query.
    Reply(node_reply::Kind),
    /// The refusal of a call.
    Refusal(Box<v1::Failure>, Cause),
}

impl CoordinatorFrame {
    /// Checks that the frame has exactly one call, within the limits of its kind.
    ///
    /// # Errors
    /// [`FrameError`].
    pub fn check(&self) -> Result<(), FrameError> {
        limits::check("policy hash", self.policy_hash.len(), 32)?;

        if let Some(query) = &self.query {
            let others = self.body.iter().len().saturating_add(self.transfer_call.iter().len());
            limits::count("calls beside a query", others, 0)?;
            return limits::check("query", query.encoded_len(), limits::REQUEST);
        }

        let Some(call) = &self.transfer_call else {
            return limits::coordinator_body(self.body.as_ref());
        };
        limits::count("bodies beside a transfer call", self.body.iter().len(), 0)?;
        match call.kind.as_ref().ok_or(FrameError::NoBody)? {
            transfer_call::Kind::Close(call) => {
                limits::count("rounds", call.rounds.len(), MAX_ROUNDS.into())?;
                let max = max_evidence(Some(PayloadKind::Attempt));
                limits::count("approvals", call.approvals.len(), max)?;
                limits::check("close", call.encoded_len(), limits::SIGN)
            }
            transfer_call::Kind::NonSigningRound(call) => {
                limits::check("non-signing round", call.encoded_len(), limits::REQUEST)
            }
        }
    }

    /// Returns the call, unless this build does not know its kind.
    #[must_use]
    pub fn into_call(self) -> Option<Call> {
        if let Some(body) = self.body {
            return Some(Call::Body(body));
        }
        if let Some(kind) = self.transfer_call.and_then(|call| call.kind) {
            return Some(Call::Transfer(kind));
        }
        self.query?.kind.map(Call::Query)
    }
}

impl NodeFrame {
    /// Builds a frame.
    #[must_use]
    pub fn new(version: u32, call_id: u64, answer: Answer) -> Self {
        let frame = Self { version, call_id, ..Self::default() };
        match answer {
            Answer::Body(body) => Self { body: Some(body), ..frame },
            Answer::Closing(closing) => Self { closing: Some(closing), ..frame },
            Answer::Reply(kind) => Self { reply: Some(NodeReply { kind: Some(kind) }), ..frame },
            Answer::Refusal(failure, cause) => {
                let body = Some(node_frame::Body::Failure(*failure));
                Self { body, cause: Some(cause.into()), ..frame }
            }
        }
    }

    /// Checks that the frame has exactly one answer, within the limits of its kind.
    ///
    /// # Errors
    /// [`FrameError`].
    pub fn check(&self) -> Result<(), FrameError> {
        if let Some(cause) = &self.cause {
            limits::check("cause", cause.encoded_len(), limits::SMALL)?;
        }
        if let Some(families) = &self.chain_families {
            limits::check("chain families", families.encoded_len(), limits::SMALL)?;
        }

        if let Some(reply) = &self.reply {
            let others = self.body.iter().len().saturating_add(self.closing.iter().len());
            limits::count("answers beside a reply", others, 0)?;
            return limits::check("reply", reply.encoded_len(), limits::ANSWER);
        }

        let Some(closing) = &self.closing else {
            return limits::node_body(self.body.as_ref());
        };
        limits::count("bodies beside a closing", self.body.iter().len(), 0)?;
        limits::check("closing", closing.encoded_len(), MAX_CLOSING)
    }

    /// Builds a node's first frame, which also reports the optional chain families of its build.
    #[must_use]
    pub fn hello(hello: v1::Hello, families: &OptionalFamilies) -> Self {
        let prefixes = families.prefixes().map(str::to_owned).collect();
        Self {
            version: crate::versions::GREETING,
            body: Some(node_frame::Body::Hello(hello)),
            chain_families: Some(ChainFamilies { prefixes }),
            ..Self::default()
        }
    }
}

/// Returns a digest of a status, without the clock and the free space, which change all the time.
/// It only saves sending the status again, so it need not resist a node's attacks.
#[must_use]
pub fn status_digest(status: &v1::NodeStatus) -> u64 {
    let mut stable = v1::NodeStatus { clock_ms: 0, free_bytes: 0, ..status.clone() };
    stable.keys.sort_by(|one, other| one.key_id.cmp(&other.key_id));

    let digest = Sha256::digest(stable.encode_to_vec());
    u64::from_be_bytes(digest.first_chunk().copied().unwrap_or_default())
}

#[cfg(test)]
mod tests;
