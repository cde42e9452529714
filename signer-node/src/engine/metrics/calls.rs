//! Counters and timings of the calls that this node answers.

use std::collections::BTreeMap;
use std::time::Instant;

use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::cause::Cause;
use quorate_proto::v1::{FailureCode, coordinator_frame};
use quorate_service::metrics::{MetricDescriptor, Scrape, Tally, Timings};

const SIGN_CALLS: MetricDescriptor = MetricDescriptor::counter(
    "sign_calls",
    "Calls for a signature share or a reservation proof, by result",
);

const CALL_TIME: MetricDescriptor =
    MetricDescriptor::histogram("call_duration_seconds", "Duration of signing calls at this node");

const REFUSED_CERTIFICATES: MetricDescriptor = MetricDescriptor::counter(
    "reshare_certificates_refused",
    "Reshare certificates that this node refused as a fork or for lack of proofs of possession",
);

/// A call that is part of signing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TimedCall {
    Announce,
    Reserve,
    Prepare,
    Sign,
    EcdsaOpen,
    EcdsaFinish,
}

impl TimedCall {
    const LABELS: [(Self, &str); 6] = [
        (Self::Announce, "announce"),
        (Self::Reserve, "vouch"),
        (Self::Prepare, "prepare"),
        (Self::Sign, "sign"),
        (Self::EcdsaOpen, "ecdsa_open"),
        (Self::EcdsaFinish, "ecdsa_finish"),
    ];

    /// Returns the kind of a frame's call and its start time.
    pub(crate) fn begin(body: Option<&coordinator_frame::Body>) -> Option<(Self, Instant)> {
        use coordinator_frame::Body;
        let call = match body? {
            Body::Announce(call) if call.parts.is_empty() => Self::Announce,
            Body::Announce(_) => Self::Reserve,
            Body::Prepare(_) => Self::Prepare,
            Body::Sign(_) => Self::Sign,
            Body::EcdsaOpen(_) => Self::EcdsaOpen,
            Body::EcdsaFinish(_) => Self::EcdsaFinish,
            _ => return None,
        };
        Some((call, Instant::now()))
    }

    /// Returns whether a coordinator makes this call only for a request that it has authorised.
    const fn follows_authorization(self) -> bool {
        !matches!(self, Self::Announce | Self::Prepare)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum CallResult {
    Given,
    /// Refused for missing approvals. Counted apart from other `NotYet` refusals, which are normal.
    Unapproved,
    Refused(FailureCode),
}

/// The reason for which a reshare certificate raised an alert. Both concern a certificate without
/// proofs that its signers held shares: a `Fork` branches off more than one epoch below the active
/// sharing, and `Unproven` means that the key requires such proofs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CertificateRefusal {
    Fork,
    Unproven,
}

impl CertificateRefusal {
    /// The value of `reason` in metrics and audit entries.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Fork => "fork",
            Self::Unproven => "unproven",
        }
    }
}

/// Counters and timings kept only for metrics.
#[derive(Debug)]
pub(crate) struct CallMetrics {
    timings: BTreeMap<TimedCall, Timings>,
    answers: Tally<CallResult>,
    refused_certificates: Tally<CertificateRefusal>,
}

impl Default for CallMetrics {
    fn default() -> Self {
        Self {
            timings: TimedCall::LABELS.map(|(call, _)| (call, Timings::default())).into(),
            answers: Tally::default(),
            refused_certificates: Tally::default(),
        }
    }
}

impl CallMetrics {
    pub(crate) fn end_call(
        &self,
        begun: Option<(TimedCall, Instant)>,
        refusal: Option<&NodeRefusal>,
    ) {
        let Some((call, begun)) = begun else { return };
        if let Some(timings) = self.timings.get(&call) {
            timings.note(begun.elapsed());
        }
        if call.follows_authorization() {
            self.answers.count(match refusal {
                None => CallResult::Given,
                Some(refusal) if refusal.cause() == Cause::ApprovalsMissing => {
                    CallResult::Unapproved
                }
                Some(refusal) => CallResult::Refused(refusal.code()),
            });
        }
    }

    pub(crate) fn count_refused_certificate(&self, reason: CertificateRefusal) {
        self.refused_certificates.count(reason);
    }

    pub(crate) fn report(&self, scrape: &mut Scrape) {
        for reason in [CertificateRefusal::Fork, CertificateRefusal::Unproven] {
            let count = self.refused_certificates.of(&reason);
            scrape.put(&REFUSED_CERTIFICATES, &[("reason", reason.label())], count);
        }

        for (call, label) in TimedCall::LABELS {
            if let Some(timings) = self.timings.get(&call) {
                timings.report(scrape, &CALL_TIME, &[("call", label)]);
            }
        }

        for (answer, label) in [(CallResult::Given, "ok"), (CallResult::Unapproved, "unapproved")] {
            scrape.put(&SIGN_CALLS, &[("result", label)], self.answers.of(&answer));
        }
        for code in (1..).map_while(|number| FailureCode::try_from(number).ok()) {
            let label = code.as_str_name().trim_start_matches("FAILURE_CODE_");
            let count = self.answers.of(&CallResult::Refused(code));
            scrape.put(&SIGN_CALLS, &[("result", &label.to_lowercase())], count);
        }
    }
}
