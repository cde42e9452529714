//! [`NodeRefusal`], the error with which a node answers a call that it will not serve.
//!
//! The coordinator acts on a refusal's code and on its cause, which refines the code. People read
//! its message, which says what failed, and its hint, which says what to do. A refusal never
//! contains a secret.

use quorate_clock::{ClockFault, SettleFault};
use quorate_proto::cause::Cause;
use quorate_proto::frames::Answer;
use quorate_proto::v1::{Failure, FailureCode, Sharing};
use quorate_proto::versions::Versions;

use crate::rows::RowError;

/// A refusal of one call.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeRefusal(Box<Failure>, Cause);

impl NodeRefusal {
    /// The code the coordinator acts on.
    #[must_use]
    pub fn code(&self) -> FailureCode {
        self.0.code()
    }
}

impl NodeRefusal {
    /// Creates a refusal with a hint at the next step.
    pub fn new(code: FailureCode, message: impl Into<String>, hint: &str) -> Self {
        Self::from(Failure {
            code: code.into(),
            message: message.into(),
            hint: hint.to_owned(),
            ..Failure::default()
        })
    }

    /// Refuses a call that does not decode.
    pub fn malformed(what: impl core::fmt::Display) -> Self {
        Self::new(
            FailureCode::Malformed,
            format!("cannot read the call: {what}"),
            "do not send the same bytes again",
        )
    }

    /// Refuses a frame of an unsupported version.
    pub fn version(got: u32) -> Self {
        let ours = Versions::OURS;
        let message = format!("a frame in version {got}; this node speaks {ours}");
        let hint = "use the version that was negotiated in the handshake";
        Self::new(FailureCode::Version, message, hint)
    }

    /// Refuses a call about something that the node does not have.
    pub fn unknown(what: impl core::fmt::Display) -> Self {
        Self::new(
            FailureCode::Unknown,
            format!("{what} is not known to this node"),
            "ask for the node's status",
        )
    }

    /// Refuses what the policy does not allow.
    pub fn denied(message: impl Into<String>) -> Self {
        Self::new(FailureCode::Denied, message, "this request will not be signed by this node")
    }

    /// Refuses a call that a later state has overtaken.
    pub fn stale(message: impl Into<String>) -> Self {
        Self::new(FailureCode::Stale, message, "fetch fresh commitments and try again")
    }

    /// Refuses a call that may succeed later.
    pub fn unavailable(message: impl Into<String>, hint: &str) -> Self {
        Self::new(FailureCode::Unavailable, message, hint)
    }

    /// Reports a fault of the node itself.
    pub fn internal(message: impl core::fmt::Display) -> Self {
        Self::new(
            FailureCode::Internal,
            format!("internal error: {message}"),
            "report this; see the node's log",
        )
    }

    /// Adds reasons, one line each.
    #[must_use]
    pub fn with_reasons(mut self, reasons: Vec<String>) -> Self {
        self.0.reasons = reasons;
        self
    }

    /// Adds the sharing that is active at this node.
    #[must_use]
    pub fn with_sharing(mut self, sharing: Sharing) -> Self {
        self.0.sharing = Some(Box::new(sharing));
        self
    }

    /// Names the nodes that are to blame.
    #[must_use]
    pub fn with_culprits(mut self, culprits: Vec<u32>) -> Self {
        self.0.culprits = culprits;
        self
    }

    /// Adds the cause by which the coordinator chooses its next step.
    #[must_use]
    pub const fn with_cause(mut self, cause: Cause) -> Self {
        self.1 = cause;
        self
    }

    /// The failure that is sent.
    pub fn failure(&self) -> &Failure {
        &self.0
    }

    /// The typed cause.
    pub const fn cause(&self) -> Cause {
        self.1
    }
}

impl core::fmt::Display for NodeRefusal {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{}", self.0.message)
    }
}

impl core::error::Error for NodeRefusal {}

impl From<Failure> for NodeRefusal {
    fn from(failure: Failure) -> Self {
        Self(Box::new(failure), Cause::Unspecified)
    }
}

impl From<NodeRefusal> for Failure {
    fn from(refusal: NodeRefusal) -> Self {
        *refusal.0
    }
}

impl From<NodeRefusal> for Answer {
    fn from(NodeRefusal(failure, cause): NodeRefusal) -> Self {
        Self::Refusal(failure, cause)
    }
}

impl From<ClockFault> for NodeRefusal {
    fn from(fault: ClockFault) -> Self {
        Self::unavailable(
            fault.to_string(),
            "correct this node's clock; the node then resumes automatically",
        )
    }
}

impl From<RowError> for NodeRefusal {
    fn from(error: RowError) -> Self {
        match error {
            RowError::Damaged { .. } | RowError::UnsupportedPolicy { .. } => Self::internal(error),
            RowError::Unavailable { .. } => Self::unavailable(error.to_string(), "try again later"),
        }
    }
}

impl From<SettleFault> for NodeRefusal {
    fn from(fault: SettleFault) -> Self {
        let hint = "check the clock and confirm it again";
        Self::new(FailureCode::Stale, fault.to_string(), hint)
    }
}
