//! Submissions by the operator of this node's host: governance records that bypass all
//! coordinators, and confirmations of the host's clock.
//!
//! A *stop* is a record that only forbids, such as a freeze or a suspension. An *export* is a file
//! of another party's records, with *attestations*: the nodes' signed lists of the records that
//! they have accepted.
//!
//! Each submission is one file in a folder beside the store, readable only by the service user. At
//! every tick the node processes the files, removes them and writes an answer beside each. The
//! extension selects how a file is evaluated; `.clock` is a
//! [`Settlement`](crate::clock::Settlement). Anyone who can write to the folder can also change the
//! cluster file.
//!
//! A stop that is submitted by itself succeeds only if it is in force afterwards. An export also
//! contains ended stops, which are accepted as history.

pub mod answer;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use prost::Message as _;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::records::book::stops::StopError;
use quorate_policy::records::{GovernanceRecord, Origin, Role};
use quorate_policy::statement::StatementKind;
use quorate_policy::time::format_utc;
use quorate_proto::convert::records::attestations;
use quorate_proto::v1::{self, GovernanceAction, InstallPolicy, Records};

use self::answer::{RecordAnswer, RecordOutcome, encode_answer};
use crate::engine::governance::GovernanceService;
use crate::engine::governance::replication::Replication;
use crate::engine::identity::NodeIdentity;
use crate::engine::inbox::{list_files, read_file, write_answer};
use crate::engine::shared::SharedState;

pub use crate::engine::audit::imported::leave_entry;
pub use crate::engine::inbox::{ANSWER, Submission, folder};

/// Extension of a file whose records are evaluated normally.
pub const JUDGED: &str = "records";

/// Extension of a file whose records the operator vouches for.
pub const VOUCHED: &str = "vouched";

/// Extension of a file with one freeze, suspension or policy version that is evaluated with
/// suspensions ignored.
pub const DESPITE_SUSPENSION: &str = "despite-suspension";

/// Processes the governance records that the host's operator submits.
pub(crate) struct HostSubmissions {
    /// Folder in which this node's operator submits governance records.
    inbox: PathBuf,
    local: Arc<NodeIdentity>,
    governance: Arc<GovernanceService>,
    replication: Arc<Replication>,
    state: Arc<SharedState>,
}

impl HostSubmissions {
    pub(crate) fn new(
        inbox: PathBuf,
        local: &Arc<NodeIdentity>,
        governance: &Arc<GovernanceService>,
        replication: &Arc<Replication>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            inbox,
            local: Arc::clone(local),
            governance: Arc::clone(governance),
            replication: Arc::clone(replication),
            state: Arc::clone(state),
        })
    }

    /// Processes the files in the submission folder.
    pub(crate) async fn process_submissions(&self) {
        for ending in [JUDGED, DESPITE_SUSPENSION, VOUCHED] {
            for path in list_files(&self.inbox, ending) {
                let outcome = match (read_records(&path), ending) {
                    (Ok(records), JUDGED) => self.accept_evaluated(&records).await,
                    (Ok(records), VOUCHED) => self.accept_on_operator_authority(&records).await,
                    (Ok(records), _) => self.despite_suspension(&records).await,
                    (Err(reason), _) => Err(reason),
                };
                let answers = outcome.unwrap_or_else(|reason| {
                    vec![RecordAnswer::new(RecordOutcome::Refused, reason)]
                });
                let lines: Vec<&str> = answers.iter().map(|answer| answer.line.as_str()).collect();
                tracing::warn!(file = %path.display(), ?lines, "processed governance records submitted on this host");
                write_answer(&path, &[encode_answer(&answers)]);
            }
        }
    }

    /// Accepts the records that enough other nodes attest, and evaluates the rest as direct
    /// submissions.
    async fn accept_evaluated(&self, call: &Records) -> Result<Vec<RecordAnswer>, String> {
        let decoded = decode(call)?;
        if let Some(stop) = single_stop(call, &decoded) {
            let submitted = self.submit(stop, Origin::Host).await;
            return Ok(vec![self.answer_stop(stop, submitted).await]);
        }

        let replicated = self.replication.accept_records(call, Role::Node).await;
        replicated.map_err(|refusal| refusal.to_string())?;

        let is_unattested = self.unattested(call);
        let mut answers = Vec::new();
        for record in &decoded {
            let refusal = if self.knows(record) {
                None
            } else {
                self.submit(record, Origin::Host).await.err()
            };
            answers.push(match refusal {
                Some(_) if self.has_ended(record) && self.knows(record) => {
                    RecordAnswer::new(RecordOutcome::Accepted, name(record))
                }
                Some(_) if self.has_ended(record) => RecordAnswer::new(
                    RecordOutcome::Skipped,
                    format!("{}: it has ended", name(record)),
                ),
                refusal => self.answer(record, refusal, is_unattested(record)),
            });
        }
        Ok(answers)
    }

    async fn despite_suspension(&self, call: &Records) -> Result<Vec<RecordAnswer>, String> {
        let may_override = |record: &GovernanceRecord| {
            record.only_stops() && record.address_kind().is_none() || record.version().is_some()
        };

        match decode(call)?.as_slice() {
            [record] if may_override(record) => {
                let submitted = self.submit(record, Origin::HostDespiteSuspension).await;
                Ok(vec![match record.is_stop() {
                    true => self.answer_stop(record, submitted).await,
                    false => self.answer(record, submitted.err(), false),
                }])
            }
            _ => Err("--despite-suspension takes one freeze, suspension or policy version; to unfreeze, first install a policy that reinstates or replaces the keys".to_owned()),
        }
    }

    /// Accepts records that the operator vouches for; see [`Role::Operator`].
    async fn accept_on_operator_authority(
        &self,
        call: &Records,
    ) -> Result<Vec<RecordAnswer>, String> {
        let decoded = decode(call)?;
        let refused = self.replication.accept_records(call, Role::Operator).await;
        let refused = refused.map_err(|refusal| refusal.to_string())?;
        let refusal = |record: &GovernanceRecord| {
            let reason = refused.get(&record.id()).map(ToString::to_string);
            // A policy version can be known and still be refused, because it was vetoed.
            let is_refused = reason.is_some() && record.version().is_some() || !self.knows(record);
            let reason = reason.unwrap_or_else(|| "too many records; submit it again".to_owned());
            is_refused.then_some(reason)
        };

        if let Some(stop) = single_stop(call, &decoded) {
            return Ok(vec![match refusal(stop) {
                Some(reason) if !self.has_ended(stop) => answer_record(stop, Some(reason), false),
                _ => self.answer_stop(stop, self.governance.confirm_stop(stop, Ok(()))).await,
            }]);
        }

        let is_unattested = self.unattested(call);
        Ok(decoded
            .iter()
            .map(|record| self.answer(record, refusal(record), is_unattested(record)))
            .collect())
    }

    /// Like [`answer_record`], and says if the record is a policy version that still awaits the
    /// nodes' votes.
    fn answer(
        &self,
        record: &GovernanceRecord,
        refusal: Option<impl core::fmt::Display>,
        is_unattested: bool,
    ) -> RecordAnswer {
        let held = {
            let mut state = self.state.lock();
            state.now().ok().and_then(|now| state.governance.book().held(&now.into()))
        };
        let Some(held) = held.filter(|held| refusal.is_none() && held.id == record.id()) else {
            return answer_record(record, refusal, is_unattested);
        };

        let line = format!(
            "{}: not in force yet; from {} it takes effect with the votes of a quorum of nodes, or with `quorate node accept`",
            name(record),
            format_utc(held.due_ms)
        );
        RecordAnswer::new(RecordOutcome::Accepted, line)
    }

    /// Answers a stop that was submitted by itself, given the confirmed result of its submission.
    async fn answer_stop(
        &self,
        stop: &GovernanceRecord,
        mut result: Result<(), NodeRefusal>,
    ) -> RecordAnswer {
        // An earlier submission may have stored the retirement and then failed to disable the key.
        if result.is_ok() && stop.kind() == StatementKind::Retire {
            result = self.governance.reconcile_retirements().await;
        }

        let (outcome, detail) = match result {
            Ok(()) if self.knows(stop) => (RecordOutcome::InForce, "in force".to_owned()),
            Ok(()) => {
                (RecordOutcome::InForce, "an earlier suspension of this key is in force".to_owned())
            }
            Err(refusal) if self.has_ended(stop) => {
                (RecordOutcome::Ended, format!("{refusal}; {}", refusal.failure().hint))
            }
            Err(refusal) => (RecordOutcome::Refused, refusal.to_string()),
        };
        RecordAnswer::new(outcome, format!("{}: {detail}", name(stop)))
    }

    /// Returns a predicate for the records of an export that none of its attestations lists, such
    /// as a vetoed version.
    fn unattested(&self, call: &Records) -> impl Fn(&GovernanceRecord) -> bool + use<> {
        let attested = attestations(call, &self.local.cluster);
        move |record| {
            let id = record.id();
            attested.iter().next().is_some()
                && !attested.iter().any(|attestation| attestation.mentions(&id))
        }
    }

    async fn submit(&self, record: &GovernanceRecord, origin: Origin) -> Result<(), NodeRefusal> {
        let v1::Record { document, statements } = record.into();
        if document.is_empty() {
            self.governance.submit_action(GovernanceAction { statements }, origin).await.map(|_| ())
        } else {
            let policy = InstallPolicy { document, signatures: statements };
            self.governance.install_policy(policy, origin).await.map(|_| ())
        }
    }

    /// Returns whether a record is a stop that has ended.
    fn has_ended(&self, record: &GovernanceRecord) -> bool {
        let (book, now) = {
            let mut state = self.state.lock();
            (state.governance.shared(), state.now())
        };
        now.is_ok_and(|now| book.check_stop(record, &now.into()).is_err_and(StopError::has_ended))
    }

    fn knows(&self, record: &GovernanceRecord) -> bool {
        self.state.lock().governance.book().follows(&record.id())
    }
}

fn decode(call: &Records) -> Result<Vec<GovernanceRecord>, String> {
    let records = call.records.iter().map(GovernanceRecord::try_from);
    records.collect::<Result<_, _>>().map_err(|failure| failure.message)
}

/// Returns the stop of a submission that consists of nothing else.
fn single_stop<'a>(
    call: &Records,
    decoded: &'a [GovernanceRecord],
) -> Option<&'a GovernanceRecord> {
    match decoded {
        [record] if record.is_stop() && call.testimonies.is_empty() => Some(record),
        _ => None,
    }
}

fn name(record: &GovernanceRecord) -> String {
    format!("{} {}", record.kind().first_line(), record.id())
}

/// Answers whether a record was accepted. Refusing a record that no node attests is not a failure.
fn answer_record(
    record: &GovernanceRecord,
    refusal: Option<impl core::fmt::Display>,
    is_unattested: bool,
) -> RecordAnswer {
    let name = name(record);
    match refusal {
        None => RecordAnswer::new(RecordOutcome::Accepted, name),
        Some(reason) if is_unattested => RecordAnswer::new(
            RecordOutcome::Skipped,
            format!("{name}: no node attests it, and {reason}"),
        ),
        Some(reason) => RecordAnswer::new(RecordOutcome::Refused, format!("{name}: {reason}")),
    }
}

fn read_records(path: &Path) -> Result<Records, String> {
    Records::decode(read_file(path)?.as_slice())
        .map_err(|error| format!("not a file of governance records: {error}"))
}
