//! What the operator of this node's own host hands in: records, past every coordinator, and that the host's clock is right.
//!
//! Each lies as one file in a folder beside the store, readable by the owner of the service alone. The node looks there at every tick, writes an
//! answer beside it and removes it. `.records` are judged like any others. For `.vouched` the operator answers, where too few other nodes are
//! left that could testify: whoever can write there can change the cluster file as well. A `.clock` is a
//! [`Settlement`](crate::clock::Settlement).

mod inbox;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

use policy::records::{Moment, Record, RecordError, RecordId};
use prost::Message as _;
use proto::v1::{self, InstallPolicy, Order, Records};

pub use self::inbox::Submission;
pub(super) use self::inbox::{answer, files, open_folder, put, read};
use super::Engine;
pub use super::record::leave_entry;
use crate::failure::Refusal;

/// The ending of a file with records that are judged.
pub const JUDGED: &str = "records";
/// The ending of a file with records for which the operator answers.
pub const VOUCHED: &str = "vouched";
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
        let find = |ending| files(&self.0.orders, ending).into_iter();
        let judged = find(JUDGED).map(|path| (path, false));
        let vouched = find(VOUCHED).map(|path| (path, true));
        let due: Vec<(PathBuf, bool)> = judged.chain(vouched).collect();
        for (path, vouched) in due {
            let lines = match records(&path) {
                Ok(records) if vouched => self.vouched(&records).await,
                Ok(records) => self.judged(&records).await,
                Err(reason) => vec![format!("refused: {reason}")],
            };
            tracing::warn!(file = %path.display(), ?lines, "records of this node's own host");
            answer(&path, &lines);
        }
    }

    /// Takes what enough other nodes testify to, and has this node judge the rest as if people had handed it in now.
    async fn judged(&self, call: &Records) -> Vec<String> {
        let mut lines = Vec::new();
        if let Err(refusal) = self.take_records(call).await {
            lines.push(format!("refused: {refusal}"));
            return lines;
        }
        for record in &call.records {
            let (name, known) = match Record::try_from(record) {
                Ok(record) => (name(&record), self.knows(&record)),
                Err(failure) => {
                    lines.push(format!("refused: {}", failure.message));
                    continue;
                }
            };
            let outcome = if known {
                Ok(())
            } else {
                self.hand_in(record.clone()).await
            };
            lines.push(match outcome {
                Ok(()) => format!("taken: {name}"),
                Err(refusal) => format!("refused: {name}: {refusal}"),
            });
        }
        lines
    }

    async fn hand_in(&self, record: v1::Record) -> Result<(), Refusal> {
        if record.document.is_empty() {
            let statements = record.statements;
            self.order(Order { statements }).await.map(|_| ())
        } else {
            let policy = InstallPolicy {
                document: record.document,
                signatures: record.statements,
            };
            self.install_policy(policy).await.map(|_| ())
        }
    }

    fn knows(&self, record: &Record) -> bool {
        self.state().policies.book().follows(&record.id())
    }

    /// Takes all of it, as of when the last of its people signed.
    async fn vouched(&self, call: &Records) -> Vec<String> {
        let records = call.records.iter().map(Record::try_from);
        let records: Vec<Record> = match records.collect::<Result<_, _>>() {
            Ok(records) => records,
            Err(failure) => return vec![format!("refused: {}", failure.message)],
        };
        let names: Vec<(RecordId, String)> = records
            .iter()
            .map(|record| (record.id(), name(record)))
            .collect();
        let _turn = self.0.governance.lock().await;
        let learnt = {
            let mut state = self.state();
            let now = match self.now(&mut state) {
                Ok(now) => now,
                Err(refusal) => return vec![format!("refused: {refusal}")],
            };
            let due = records.into_iter().map(|record| {
                let wall_ms = record.signed_ms().min(now.wall_ms);
                let at = Moment {
                    wall_ms,
                    witnessed_ms: now.witnessed(wall_ms),
                };
                (record, at)
            });
            state.policies.book().learn(due)
        };
        if let Err(refusal) = self.keep_records(learnt.new).await {
            return vec![format!("refused: {refusal}")];
        }
        let left_out: BTreeMap<RecordId, RecordError> = learnt.left_out.into_iter().collect();
        let lines = names.iter().map(|(id, name)| match left_out.get(id) {
            Some(error) => format!("refused: {name}: {error}"),
            None => format!("taken: {name}"),
        });
        lines.collect()
    }
}

fn name(record: &Record) -> String {
    format!("{} {}", record.kind().first_line(), record.id())
}

fn records(path: &Path) -> Result<Records, String> {
    Records::decode(&*read(path)?).map_err(|error| format!("no file with records: {error}"))
}
