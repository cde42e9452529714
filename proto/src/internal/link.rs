//! The node link with all its fields. The frames of [`v1`] cannot grow, so they lack those added
//! since [`CLOSING`]. Both have the same encoding and share their `body` types.
//!
//! Converting to [`v1`] drops the added fields, so do it only at released entry points.

use prost::Message as _;
use quorate_policy::internal::OptionalFamilies;
use quorate_policy::internal::transfers::MAX_ROUNDS;

pub use self::generated::*;
use super::{cause::Cause, compat, waivers::WaiverSubject};
use crate::limits::{self, FrameError};
use crate::v1::{self, coordinator_frame, node_frame};
use crate::versions::CLOSING;

#[allow(
    missing_docs,
    clippy::all,
    clippy::pedantic,
    clippy::restriction,
    clippy::allow_attributes,
    unreachable_pub,
    unused_qualifications,
    missing_debug_implementations,
    reason = "generated code; the .proto file carries the documentation"
)]
mod generated {
    include!("../generated/link.rs");
}

/// The size limit of a [`Closing`], in bytes. It fits 255 sets of 32 quota holders.
const MAX_CLOSING: usize = 256 << 10;

/// The content of a coordinator's frame.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "nearly every call is of the larger variant")]
pub enum Call {
    /// A message that [`v1`] also has.
    Body(coordinator_frame::Body),
    /// A call about a transfer, from [`CLOSING`] on.
    Transfer(transfer_call::Kind),
}

impl Call {
    /// Builds the call for a non-signing commitment, in the form of a frame version.
    #[must_use]
    pub fn waive(version: u32, subject: &WaiverSubject, sharing: v1::Sharing) -> Self {
        let sharing = Some(sharing);
        match subject.round {
            Some(round) if version >= CLOSING => {
                let signed_transfer = subject.signed.encode().into();
                let call = WaiveRound { signed_transfer, round: round.into(), sharing };
                Self::Transfer(transfer_call::Kind::WaiveRound(call))
            }
            _ => {
                let call = v1::Waive { signed_intent: subject.encode().into(), sharing };
                Self::Body(coordinator_frame::Body::Waive(call))
            }
        }
    }
}

/// The content of a node's frame.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "nearly every answer is a body")]
pub enum Answer {
    /// A message that [`v1`] also has, other than a failure.
    Body(node_frame::Body),
    /// The answer to [`Close`].
    Closing(Closing),
    /// The refusal of a call.
    Refusal(Box<v1::Failure>, Cause),
}

impl CoordinatorFrame {
    /// Builds a frame that continues no batch.
    #[must_use]
    pub fn new(version: u32, call_id: u64, call: Call) -> Self {
        let (body, transfer_call) = match call {
            Call::Body(body) => (Some(body), None),
            Call::Transfer(kind) => (None, Some(TransferCall { kind: Some(kind) })),
        };
        Self { version, call_id, body, transfer_call, continues_batch: false }
    }

    /// Announces that another call of the same batch follows. This may change the call id.
    pub const fn continue_batch(&mut self) {
        if self.version >= CLOSING {
            self.continues_batch = true;
        } else {
            self.call_id |= compat::CONTINUES_BATCH;
        }
    }

    /// Returns whether no further call of the same batch is announced.
    #[must_use]
    pub const fn ends_batch(&self) -> bool {
        if self.version >= CLOSING {
            !self.continues_batch
        } else {
            self.call_id & compat::CONTINUES_BATCH == 0
        }
    }

    /// Checks that the frame has exactly one call, within the limits of its kind.
    ///
    /// # Errors
    /// [`FrameError`].
    pub fn check(&self) -> Result<(), FrameError> {
        let Some(call) = &self.transfer_call else {
            return limits::coordinator_body(self.body.as_ref());
        };
        limits::count("bodies beside a transfer call", self.body.iter().len(), 0)?;
        match call.kind.as_ref().ok_or(FrameError::NoBody)? {
            transfer_call::Kind::Close(call) => {
                limits::count("rounds", call.rounds.len(), MAX_ROUNDS.into())?;
                limits::check("close", call.encoded_len(), limits::SIGN)
            }
            transfer_call::Kind::WaiveRound(call) => {
                limits::check("waive round", call.encoded_len(), limits::REQUEST)
            }
        }
    }

    /// Returns the call, unless this build does not know its kind.
    #[must_use]
    pub fn into_call(self) -> Option<Call> {
        self.body.map(Call::Body).or_else(|| self.transfer_call?.kind.map(Call::Transfer))
    }
}

impl NodeFrame {
    /// Builds a frame. A refusal has its cause in every version, because older builds ignore it.
    #[must_use]
    pub fn new(version: u32, call_id: u64, answer: Answer) -> Self {
        let frame = Self { version, call_id, ..Self::default() };
        match answer {
            Answer::Body(body) => Self { body: Some(body), ..frame },
            Answer::Closing(closing) => Self { closing: Some(closing), ..frame },
            Answer::Refusal(failure, cause) => {
                let body = Some(node_frame::Body::Failure(*failure));
                Self { body, cause: Some(cause.into()), ..frame }
            }
        }
    }

    /// Builds a node's first frame. The coordinator's version is still unknown, so the software
    /// name also reports the families.
    #[must_use]
    pub fn hello(mut hello: v1::Hello, families: &OptionalFamilies) -> Self {
        hello.software = compat::software_with_families(&hello.software, families);
        let prefixes = families.prefixes().map(str::to_owned).collect();
        Self {
            version: crate::versions::GREETING,
            body: Some(node_frame::Body::Hello(hello)),
            chain_families: Some(ChainFamilies { prefixes }),
            ..Self::default()
        }
    }

    /// Returns the optional chain families that a node's first frame reports.
    #[must_use]
    pub fn families(&self) -> OptionalFamilies {
        match (&self.chain_families, &self.body) {
            (Some(families), _) => families.prefixes.iter().map(String::as_str).collect(),
            (None, Some(node_frame::Body::Hello(hello))) => compat::families_of(&hello.software),
            (None, _) => OptionalFamilies::default(),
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
        let Some(closing) = &self.closing else {
            return limits::node_body(self.body.as_ref());
        };
        limits::count("bodies beside a closing", self.body.iter().len(), 0)?;
        limits::check("closing", closing.encoded_len(), MAX_CLOSING)
    }

    /// Returns the answer, unless this build does not know its kind.
    #[must_use]
    pub fn into_answer(self) -> Option<Answer> {
        match self.body {
            Some(node_frame::Body::Failure(failure)) => {
                let cause =
                    self.cause.as_ref().map_or_else(|| compat::cause_of(&failure), Cause::from);
                Some(Answer::Refusal(Box::new(failure), cause))
            }
            Some(body) => Some(Answer::Body(body)),
            None => self.closing.map(Answer::Closing),
        }
    }
}

impl From<v1::CoordinatorFrame> for CoordinatorFrame {
    fn from(v1::CoordinatorFrame { version, call_id, body }: v1::CoordinatorFrame) -> Self {
        Self { version, call_id, body, ..Self::default() }
    }
}

impl From<v1::NodeFrame> for NodeFrame {
    fn from(v1::NodeFrame { version, call_id, body }: v1::NodeFrame) -> Self {
        Self { version, call_id, body, ..Self::default() }
    }
}

impl From<NodeFrame> for v1::NodeFrame {
    fn from(NodeFrame { version, call_id, body, .. }: NodeFrame) -> Self {
        Self { version, call_id, body }
    }
}

#[cfg(test)]
mod tests;
