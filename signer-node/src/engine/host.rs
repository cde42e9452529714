//! Submissions by the operator of this node's host: governance records, past every coordinator, and
//! the confirmation that the host's clock is right.
//!
//! Each is one file in a folder beside the store, readable by the service's user alone. The node looks there at every tick, writes an
//! answer beside it and removes it. The file's ending says how it is evaluated; a `.clock` is a
//! [`Settlement`](crate::clock::Settlement). Whoever can write there can change the cluster file as well.

mod inbox;

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use prost::Message as _;
use quorate_policy::records::{Origin, Record, Role};
use quorate_proto::convert::records::testimonies;
use quorate_proto::v1::{self, InstallPolicy, Order, Records};

pub use self::inbox::Submission;
pub(super) use self::inbox::{answer, files, open_folder, put, read};
use super::Engine;
pub use super::record::leave_entry;
use crate::failure::Refusal;

/// The ending of a file with records that are judged.
pub const JUDGED: &str = "records";
/// The ending of a file with records for which the operator answers.
pub const VOUCHED: &str = "vouched";
/// The ending of a file with one freeze, suspension or policy version that is evaluated with suspensions ignored.
pub const DESPITE_SUSPENSION: &str = "despite-suspension";
/// The ending of the node's answer, one line for each thing that was handed in.
pub const ANSWER: &str = "answer";

/// The folder of a node with this store.
#[must_use]
pub fn folder(store: &Path) -> PathBuf {
    let mut name = OsString::from(store);
    name.push(".orders");
    name.into()
}

impl Engine {
    /// Carries out what lies in the folder.
    pub(super) async fn take_from_host(&self) {
        for ending in [JUDGED, DESPITE_SUSPENSION, VOUCHED] {
            for path in files(&self.0.orders, ending) {
                let outcome = match (records(&path), ending) {
                    (Ok(records), JUDGED) => self.judged(&records).await,
                    (Ok(records), VOUCHED) => self.vouched(&records).await,
                    (Ok(records), _) => self.despite_suspension(&records).await,
                    (Err(reason), _) => Err(reason),
                };
                let lines = outcome.unwrap_or_else(|reason| vec![format!("refused: {reason}")]);
                tracing::warn!(file = %path.display(), ?lines, "records of this node's own host");
                answer(&path, &lines);
            }
        }
    }

    /// Accepts what enough other nodes attest, and evaluates the rest at first hand.
    async fn judged(&self, call: &Records) -> Result<Vec<String>, String> {
        let decoded = decode(call)?;
        let replicated = self.take_records(call, Role::Node).await;
        replicated.map_err(|refusal| refusal.to_string())?;
        let is_unattested = self.unattested(call);
        let mut lines = Vec::new();
        for (record, sent) in decoded.iter().zip(&call.records) {
            let outcome = match self.knows(record) {
                true => Ok(()),
                false => self.hand_in(sent.clone(), Origin::Host).await,
            };
            lines.push(line(record, outcome.err(), is_unattested(record)));
        }
        Ok(lines)
    }

    async fn despite_suspension(&self, call: &Records) -> Result<Vec<String>, String> {
        let may_override = |record: &Record| {
            let is_version = matches!(record, Record::Policy(_)) && record.restriction().is_none();
            record.only_stops() || is_version
        };
        match (decode(call)?.as_slice(), call.records.first()) {
            ([record], Some(sent)) if may_override(record) => {
                let outcome = self.hand_in(sent.clone(), Origin::HostDespiteSuspension).await;
                Ok(vec![line(record, outcome.err(), false)])
            }
            _ => Err("--despite-suspension takes one freeze, suspension or policy version; to unfreeze, first install a policy that reinstates or replaces the keys".to_owned()),
        }
    }

    /// Accepts records on the operator's word; see [`Role::Operator`].
    async fn vouched(&self, call: &Records) -> Result<Vec<String>, String> {
        let decoded = decode(call)?;
        let refused = self.take_records(call, Role::Operator).await;
        let refused = refused.map_err(|refusal| refusal.to_string())?;
        let is_unattested = self.unattested(call);
        let lines = decoded.iter().map(|record| {
            let reason = refused.get(&record.id()).map(ToString::to_string);
            let reason = reason.unwrap_or_else(|| "too many records; submit it again".to_owned());
            line(record, (!self.knows(record)).then_some(reason), is_unattested(record))
        });
        Ok(lines.collect())
    }

    /// Tells the records of an export that none of its attestations lists, such as a vetoed version.
    fn unattested(&self, call: &Records) -> impl Fn(&Record) -> bool + use<> {
        let said = testimonies(call, &self.0.who.cluster);
        move |record| {
            let id = record.id();
            !said.is_empty() && !said.values().any(|one| one.mentions(&id))
        }
    }

    async fn hand_in(&self, record: v1::Record, origin: Origin) -> Result<(), Refusal> {
        if record.document.is_empty() {
            let statements = record.statements;
            self.order(Order { statements }, origin).await.map(|_| ())
        } else {
            let policy = InstallPolicy { document: record.document, signatures: record.statements };
            self.install_policy(policy, origin).await.map(|_| ())
        }
    }

    fn knows(&self, record: &Record) -> bool {
        self.state().policies.book().follows(&record.id())
    }
}

fn decode(call: &Records) -> Result<Vec<Record>, String> {
    let records = call.records.iter().map(Record::try_from);
    records.collect::<Result<_, _>>().map_err(|failure| failure.message)
}

/// The line of the answer about one record. It is no failure to refuse what no node has either.
fn line(record: &Record, refusal: Option<impl core::fmt::Display>, is_unattested: bool) -> String {
    let name = format!("{} {}", record.kind().first_line(), record.id());
    match refusal {
        None => format!("taken: {name}"),
        Some(reason) if is_unattested => {
            format!("skipped: {name}: no node attests it, and {reason}")
        }
        Some(reason) => format!("refused: {name}: {reason}"),
    }
}

fn records(path: &Path) -> Result<Records, String> {
    Records::decode(&*read(path)?).map_err(|error| format!("no file with records: {error}"))
}
