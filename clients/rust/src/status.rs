//! Request status as the coordinator reports it. It is checked for well-formedness, and fields that
//! need verification are not exposed.

use std::{collections::BTreeMap, fmt, str::FromStr};

use quorate_policy::evaluate::Code;
use quorate_proto::v1;

use crate::error::{Error, one_line};

/// A request's id: the digest of its intent, 32 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId([u8; 32]);

impl RequestId {
    /// Creates an id from its bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the id's bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// The error for a string that is not a request id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a request id is 64 hexadecimal digits")]
pub struct NotAnId;

impl FromStr for RequestId {
    type Err = NotAnId;

    fn from_str(text: &str) -> Result<Self, NotAnId> {
        let bytes = hex::decode(text).map_err(|_| NotAnId)?;
        <[u8; 32]>::try_from(bytes).map(Self).map_err(|_| NotAnId)
    }
}

/// The lifecycle state of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum State {
    /// Announced to the nodes; waiting for approvals or a delay.
    Announced,
    /// All policy requirements are met.
    Approved,
    /// Counted against the limits.
    Reserved,
    /// The nodes are computing signature shares.
    Signing,
    /// The signature has been released.
    Released,
    /// Denied by the policy or rejected by an approver.
    Denied,
    /// Its lifetime has passed.
    Expired,
    /// Cancelled by its initiator.
    Cancelled,
    /// The nodes could not sign it.
    Failed,
}

impl State {
    /// Returns whether the state is final.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        matches!(
            self,
            Self::Released | Self::Denied | Self::Expired | Self::Cancelled | Self::Failed
        )
    }

    /// Returns the state's name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Announced => "announced",
            Self::Approved => "approved",
            Self::Reserved => "reserved",
            Self::Signing => "signing",
            Self::Released => "released",
            Self::Denied => "denied",
            Self::Expired => "expired",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
        }
    }

    pub(crate) fn from_wire(state: v1::RequestState) -> Option<Self> {
        use v1::RequestState as Wire;
        Some(match state {
            Wire::Announced => Self::Announced,
            Wire::Approved => Self::Approved,
            Wire::Reserved => Self::Reserved,
            Wire::Signing => Self::Signing,
            Wire::Released => Self::Released,
            Wire::Denied => Self::Denied,
            Wire::Expired => Self::Expired,
            Wire::Cancelled => Self::Cancelled,
            Wire::Failed => Self::Failed,
            Wire::Unspecified => return None,
        })
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// One reason for a policy decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// A stable, machine-readable code.
    pub code: String,
    /// The rule that produced it; empty if none did.
    pub rule: String,
    /// A description of the problem.
    pub message: String,
    /// A suggested remedy.
    pub remedy: String,
}

impl Reason {
    pub(crate) fn of_failure(failure: &v1::Failure) -> Vec<Self> {
        let plain = |message: &String| Self {
            code: String::new(),
            rule: String::new(),
            message: message.clone(),
            remedy: failure.hint.clone(),
        };
        if failure.reasons.is_empty() {
            vec![plain(&failure.message)]
        } else {
            failure.reasons.iter().map(plain).collect()
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)?;
        if self.rule.is_empty() { Ok(()) } else { write!(f, " (rule {})", self.rule) }
    }
}

impl From<v1::Reason> for Reason {
    fn from(wire: v1::Reason) -> Self {
        Self { code: wire.code, rule: wire.rule, message: wire.message, remedy: wire.remedy }
    }
}

/// The coordinator's full report of a failure.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailureDetails {
    /// A stable, machine-readable code, as in the HTTP API. `conflict` means that the nodes know
    /// another request with this idempotency key or transaction, which may have been signed.
    pub code: String,
    /// A description of the failure.
    pub message: String,
    /// The causes, such as each node's refusal.
    pub reasons: Vec<String>,
    /// The suggested next step; may be empty.
    pub hint: String,
    /// The numbers of the nodes at fault.
    pub culprits: Vec<u32>,
}

impl From<v1::Failure> for FailureDetails {
    fn from(wire: v1::Failure) -> Self {
        let code = wire.code().as_str_name();
        Self {
            code: code.trim_start_matches("FAILURE_CODE_").to_lowercase(),
            message: wire.message,
            reasons: wire.reasons,
            hint: wire.hint,
            culprits: wire.culprits,
        }
    }
}

impl fmt::Display for FailureDetails {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = format!("{} ({})", self.message, self.code);
        f.write_str(&one_line(&message, &self.reasons, &self.hint))
    }
}

/// The outstanding requirements of a request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Needs {
    /// Approvals, by group.
    pub groups: Vec<GroupNeed>,
    /// The earliest signing time, in Unix milliseconds; zero if no delay applies.
    pub not_before_ms: u64,
    /// The expiry time, in Unix milliseconds; zero if unknown.
    pub expires_ms: u64,
    /// The service's message, if it gave no structured requirements.
    pub message: String,
}

/// The approval count of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupNeed {
    /// The group.
    pub group: String,
    /// The number of approvals required.
    pub min: u32,
    /// The number of approvals received.
    pub have: u32,
    /// The members who can approve.
    pub candidates: Vec<String>,
}

impl Needs {
    pub(crate) fn unspecified(message: String) -> Self {
        Self { message, ..Self::default() }
    }
}

impl fmt::Display for Needs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts: Vec<String> = self
            .groups
            .iter()
            .filter(|need| need.have < need.min)
            .map(|need| {
                let mut part = format!("{} of {} approvals by {}", need.have, need.min, need.group);
                if !need.candidates.is_empty() {
                    part.push_str(&format!(" ({})", need.candidates.join(", ")));
                }
                part
            })
            .collect();

        if self.not_before_ms > 0 {
            parts.push(format!(
                "not before {}",
                quorate_policy::time::format_utc(self.not_before_ms)
            ));
        }
        if !self.message.is_empty() {
            parts.push(self.message.clone());
        }

        if parts.is_empty() {
            f.write_str("no details given")
        } else {
            f.write_str(&parts.join("; "))
        }
    }
}

impl From<v1::Needs> for Needs {
    fn from(wire: v1::Needs) -> Self {
        let groups = wire
            .groups
            .into_iter()
            .map(|need| GroupNeed {
                group: need.group,
                min: need.min,
                have: need.have,
                candidates: need.candidates,
            })
            .collect();
        Self {
            groups,
            not_before_ms: wire.not_before_ms,
            expires_ms: wire.expires_ms,
            message: String::new(),
        }
    }
}

/// A decision that the coordinator recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// The approver.
    pub person: String,
    /// `approve` or `reject`.
    pub decision: String,
    /// The credential used.
    pub credential: String,
    /// The signing time, in Unix milliseconds.
    pub issued_ms: u64,
}

/// The coordinator's view of a request.
///
/// The signature is deliberately not exposed. [`Client::wait`](crate::Client::wait) returns it
/// after verifying it locally.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The intent's digest.
    pub id: RequestId,
    /// The lifecycle state.
    pub state: State,
    /// The signing wallet.
    pub wallet: String,
    /// The initiator's idempotency key.
    pub idempotency_key: String,
    /// The signed intent as submitted. Decode it yourself instead of trusting the other fields.
    pub signed_intent: Vec<u8>,
    /// The reasons it was denied or is waiting.
    pub reasons: Vec<Reason>,
    /// The outstanding requirements.
    pub needs: Option<Needs>,
    /// The approvals and rejections so far.
    pub decisions: Vec<Decision>,
    /// The submission time, in Unix milliseconds.
    pub created_ms: u64,
    /// The time of the last change, in Unix milliseconds.
    pub updated_ms: u64,
    /// The hash of the policy that it was evaluated under.
    pub policy_hash: Vec<u8>,
    /// The duration of each phase, in microseconds.
    pub timings_us: BTreeMap<String, u64>,
    /// The nodes that signed.
    pub signers: Vec<u32>,
    /// The message of [`Self::failure_details`].
    pub failure: Option<String>,
    /// The failure, with its code, each node's reason and a hint.
    pub failure_details: Option<FailureDetails>,
    /// The time until which it counts against a windowed limit, in Unix milliseconds; zero if it
    /// counts against none. A request that ended unsigned is refunded once every node of its key
    /// has confirmed that it released no signature share.
    pub booked_until_ms: u64,
    /// The request that this one replaces. The chain confirms at most one of the two.
    pub replaces: Option<RequestId>,
    pub(crate) signatures: Vec<Vec<u8>>,
    pub(crate) signed_tx: Vec<u8>,
    /// The summary's details as the coordinator stored them; never shown or signed.
    pub(crate) lines: Vec<String>,
}

impl Status {
    /// Returns whether the coordinator gives the request's signatures only to other callers.
    pub(crate) fn withholds_signatures(&self) -> bool {
        self.reasons.iter().any(|reason| reason.code == "signatures_withheld")
    }

    /// Returns the error that explains why no signature is available, or `None` if the request is
    /// released.
    #[must_use]
    pub fn obstacle(&self) -> Option<Error> {
        use crate::error::{Ask, Fix, Retry};
        match self.state {
            State::Released => None,
            State::Denied => {
                let mut reasons = self.reasons.clone();
                reasons.extend(self.replaced_warning());
                Some(Fix::Denied { reasons }.into())
            }
            State::Expired | State::Cancelled | State::Failed => {
                Some(Fix::Ended { state: self.state, message: self.why() }.into())
            }
            State::Announced => Some(Ask::Approvals { needs: self.awaited() }.into()),
            State::Approved | State::Reserved | State::Signing => {
                Some(Retry::Deadline { state: self.state, waited_ms: 0 }.into())
            }
        }
    }

    /// Returns the outstanding requirements. If no approval or delay is outstanding, as during a
    /// freeze, the message has the reasons instead.
    fn awaited(&self) -> Needs {
        let needs = self.needs.clone().unwrap_or_default();
        let delay = Code::Delay.as_str();
        let is_early = self.reasons.iter().any(|reason| reason.code == delay);
        if is_early || needs.groups.iter().any(|need| need.have < need.min) {
            return needs;
        }
        let reasons = self.reasons.iter().map(|reason| {
            if reason.remedy.is_empty() {
                reason.to_string()
            } else {
                format!("{reason}; {}", reason.remedy)
            }
        });
        Needs { message: reasons.collect::<Vec<_>>().join("; "), not_before_ms: 0, ..needs }
    }

    /// Names the replaced request of one that ended without a signature, unless the coordinator's
    /// reasons do.
    fn replaced_warning(&self) -> Option<Reason> {
        let id = self.replaces?.to_string();
        let is_named = self.reasons.iter().any(|one| one.message.contains(&id));
        (self.state.has_ended() && self.state != State::Released && !is_named).then(|| Reason {
            code: "replaces".to_owned(),
            rule: String::new(),
            message: format!(
                "it replaces request {id}, which may be signed and can still be confirmed"
            ),
            remedy: String::new(),
        })
    }

    /// Returns a one-line explanation of the request's state.
    #[must_use]
    pub fn why(&self) -> String {
        let mut parts: Vec<String> = self.failure_details.iter().map(ToString::to_string).collect();
        parts.extend(self.reasons.iter().map(ToString::to_string));
        parts.extend(self.replaced_warning().map(|reason| reason.message));
        if parts.is_empty()
            && let Some(needs) = &self.needs
        {
            parts.push(needs.to_string());
        }
        parts.join("; ")
    }
}

impl TryFrom<v1::RequestStatus> for Status {
    type Error = Error;

    fn try_from(wire: v1::RequestStatus) -> Result<Self, Error> {
        let state = State::from_wire(wire.state())
            .ok_or_else(|| Error::wrong_answer("the request has no state"))?;
        let id = <[u8; 32]>::try_from(&wire.request_id[..]).map(RequestId).map_err(|_| {
            Error::wrong_answer(format_args!(
                "a request id of {} bytes instead of 32",
                wire.request_id.len()
            ))
        })?;

        Ok(Self {
            id,
            state,
            wallet: wire.wallet,
            idempotency_key: wire.idempotency_key,
            signed_intent: wire.signed_intent.to_vec(),
            reasons: wire.reasons.into_iter().map(Into::into).collect(),
            needs: wire.needs.map(Into::into),
            decisions: wire
                .approvals
                .into_iter()
                .map(|a| Decision {
                    person: a.person,
                    decision: a.decision,
                    credential: a.credential,
                    issued_ms: a.issued_ms,
                })
                .collect(),
            created_ms: wire.created_ms,
            updated_ms: wire.updated_ms,
            policy_hash: wire.policy_hash.to_vec(),
            timings_us: wire.timings_us.into_iter().collect(),
            signers: wire.signers,
            failure: wire.failure.as_ref().map(|f| f.message.clone()),
            failure_details: wire.failure.map(Into::into),
            booked_until_ms: wire.booked_until_ms,
            replaces: <[u8; 32]>::try_from(&wire.replaces[..]).ok().map(RequestId),
            signatures: signatures(&wire.signature, &wire.signatures),
            signed_tx: wire.signed_tx.to_vec(),
            lines: wire.intent_lines,
        })
    }
}

/// Returns all signatures. A status that an early release stored has only the single-signature
/// field.
fn signatures<B: AsRef<[u8]>>(only: &[u8], all: &[B]) -> Vec<Vec<u8>> {
    if all.is_empty() && !only.is_empty() {
        vec![only.to_vec()]
    } else {
        all.iter().map(|one| one.as_ref().to_vec()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn request_id_round_trips_through_text() {
        let id = RequestId::from_bytes([0xa5; 32]);
        assert_eq!(id.to_string().parse(), Ok(id));
        assert_eq!("a5".parse::<RequestId>(), Err(NotAnId));
    }

    #[test]
    fn a_replacement_that_ends_unsigned_names_the_earlier_version() {
        use v1::RequestState::{Cancelled, Denied, Expired, Failed};
        for state in [Denied, Expired, Cancelled, Failed] {
            let wire = v1::RequestStatus {
                request_id: vec![1; 32].into(),
                state: state.into(),
                replaces: vec![2; 32].into(),
                ..v1::RequestStatus::default()
            };
            let error = Status::try_from(wire).unwrap().obstacle().unwrap();
            let warning = format!("request {}, which may be signed", RequestId([2; 32]));
            assert!(error.to_string().contains(&warning), "{error}");
        }
    }

    #[test]
    fn status_without_state_or_with_short_id_is_rejected() {
        let wire =
            v1::RequestStatus { request_id: vec![1; 32].into(), ..v1::RequestStatus::default() };
        assert_matches!(Status::try_from(wire.clone()), Err(Error::Stop(_)));
        let mut short = v1::RequestStatus { request_id: vec![1; 31].into(), ..wire };
        short.set_state(v1::RequestState::Announced);
        assert_matches!(Status::try_from(short), Err(Error::Stop(_)));
    }
}
