//! The incident directory: who opened it and why, tasks with deadlines, and evidence bundles.

pub mod bundle;
pub mod entries;
pub mod manifest;
pub mod timeline;
pub mod verify;

use std::{fmt::Write as _, os::unix::fs::DirBuilderExt as _, path::Path};

use quorate_policy::time::format_utc;
use serde::{Deserialize, Serialize};

use crate::{Error, files};

const FORMAT: &str = "quorate/incident/v1";
const RECORD: &str = "incident.json";
/// The checklist that responders tick off and annotate.
pub const TASKS: &str = "tasks.txt";
/// Maximum size of either file, in bytes.
const MAX_FILE: u64 = 1024 * 1024;

const HOUR_MS: u64 = 3_600_000;
/// In hours.
const DAY: u64 = 24;

/// Tasks, with their deadlines in hours after opening. See docs/runbooks/incident.md.
const TO_DO: [(u64, &str); 16] = [
    (1, "Name a lead and a deputy, and agree on a channel that the attacker cannot read."),
    (1, "Decide whether to freeze, and record the reasons."),
    (2, "Suspend every credential and revoke every certificate that may be compromised."),
    (4, "Capture memory and disks of the affected hosts before anyone restarts them."),
    (
        4,
        "Make a signed bundle, and keep a copy where the cluster's administrators cannot change it.",
    ),
    (
        8,
        "Compare each wallet's outgoing transactions on chain with the receipts: a payment that is in no node's log was signed elsewhere.",
    ),
    (
        12,
        "Count the shares of each key that may be exposed. If they reach the threshold, move the funds to a new key.",
    ),
    (
        DAY,
        "Ask counsel whom you must notify and by when: regulators, police, insurer, customers. Some deadlines are earlier than this one.",
    ),
    (DAY, "If funds were stolen, report the addresses to exchanges and tracing services."),
    (2 * DAY, "Replace the nodes that you do not trust, refresh all shares, and make new backups."),
    (
        3 * DAY,
        "Send the notices, make a second bundle, and have the quorum decide on lifting the freeze.",
    ),
    (
        14 * DAY,
        "Hold the post-incident review: what happened, when it was detected, what was slow.",
    ),
    (30 * DAY, "Write the report with cause, loss and timeline, and submit it where required."),
    (
        45 * DAY,
        "Change policy, alerts and runbooks as the review decided, and destroy the backups of replaced shares.",
    ),
    (60 * DAY, "Have an independent party verify that the cause is fixed."),
    (
        90 * DAY,
        "Rehearse the same incident, set a retention period for the evidence, and close the incident.",
    ),
];

/// The facts recorded when an incident is opened. They are unsigned until included in a bundle.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Incident {
    format: String,
    /// The time of opening.
    pub opened_ms: u64,
    /// The person who opened it.
    pub by: String,
    /// Their reason.
    pub reason: String,
    /// Start of the period for which evidence is collected.
    pub since_ms: u64,
    contacts: Vec<String>,
    tasks: Vec<Task>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Task {
    due_ms: u64,
    what: String,
}

impl Incident {
    /// Opens an incident, with a deadline for each task.
    #[must_use]
    pub fn new(
        by: String,
        reason: String,
        contacts: Vec<String>,
        since_ms: u64,
        opened_ms: u64,
    ) -> Self {
        let task = |(hours, what): (u64, &str)| Task {
            due_ms: opened_ms.saturating_add(hours.saturating_mul(HOUR_MS)),
            what: what.to_owned(),
        };
        Self {
            format: FORMAT.to_owned(),
            opened_ms,
            by,
            reason,
            since_ms,
            contacts,
            tasks: TO_DO.map(task).into(),
        }
    }

    /// Creates the directory, accessible only to its owner.
    ///
    /// # Errors
    /// It exists, or cannot be written.
    pub fn write(&self, dir: &Path) -> Result<(), Error> {
        let made = std::fs::DirBuilder::new().mode(0o700).create(dir);
        made.map_err(|e| Error::write(dir, &e))?;
        let record = serde_json::to_string_pretty(self).map_err(Error::internal)?;
        files::write_new(&dir.join(RECORD), format!("{record}\n").as_bytes())?;
        files::write_new(&dir.join(TASKS), self.checklist().map_err(Error::internal)?.as_bytes())
    }

    /// Reads an incident directory.
    ///
    /// # Errors
    /// It has no valid record.
    pub fn read(dir: &Path) -> Result<Self, Error> {
        let path = dir.join(RECORD);
        let hint = "create an incident directory with `quorate incident start`";
        let bytes = files::read(&path, MAX_FILE).map_err(|error| error.hint(hint))?;
        let text = quorate_io::text::decode(&bytes).unwrap_or_default();

        let incident: Self =
            serde_json::from_str(&text).map_err(|e| Error::invalid_file(&path, e).hint(hint))?;
        if incident.format != FORMAT {
            return Err(
                Error::invalid_file(&path, format_args!("its format is not {FORMAT}")).hint(hint)
            );
        }
        Ok(incident)
    }

    fn checklist(&self) -> Result<String, std::fmt::Error> {
        let mut text = String::new();
        writeln!(text, "Opened   {} by {}", format_utc(self.opened_ms), self.by)?;
        writeln!(text, "Reason   {}", self.reason)?;
        writeln!(text, "Evidence since {}", format_utc(self.since_ms))?;

        writeln!(text, "\nContacts")?;
        for contact in &self.contacts {
            writeln!(text, "  {contact}")?;
        }
        if self.contacts.is_empty() {
            writeln!(
                text,
                "  None given. Add: lead and deputy, each node's operator, counsel, regulator, police, insurer."
            )?;
        }

        let soon_ms = self.opened_ms.saturating_add(HOUR_MS.saturating_mul(72));
        let (soon, later): (Vec<_>, Vec<_>) =
            self.tasks.iter().partition(|task| task.due_ms <= soon_ms);
        for (heading, tasks) in [("Within 72 hours", soon), ("Within 90 days", later)] {
            writeln!(text, "\n{heading}")?;
            for task in tasks {
                let minute_ms = task.due_ms.saturating_sub(task.due_ms % 60_000);
                writeln!(text, "  [ ] {}  {}", format_utc(minute_ms), task.what)?;
            }
        }

        writeln!(
            text,
            "\nNotes: who did what, and when. Each bundle includes the current version of this file."
        )?;
        Ok(text)
    }
}
