//! The changes that wait for signatures or for their delay, as text and JSON. All of it is the
//! coordinator's claim.

use quorate_client::Client;
use quorate_policy::time::{Period, format_utc};
use quorate_proto::v1::{WaitingItem, WaitingList};
use serde_json::{Value, json};

use crate::{fail::Fail, output::printable};

/// Maximum changes in a status.
pub(super) const MAX_IN_STATUS: usize = 20;
/// Maximum changes accepted from the coordinator.
pub(super) const MAX_CHANGES: usize = 100;
/// The digits of an id in lists. They identify a proposal, but do not authenticate it.
const ID_DIGITS: usize = 16;

/// The coordinator's list of waiting changes.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) list: WaitingList,
    /// The list was derived from the cluster's state, which has only the pending policy version and
    /// the pending unfreeze.
    pub(super) is_derived: bool,
}

pub(super) fn short_id(change: &WaitingItem) -> String {
    format!("{:.ID_DIGITS$}", hex::encode(&change.id))
}

/// Returns whether a change still collects signatures. Only its quorum gives it an effective time.
pub(super) const fn is_collecting(change: &WaitingItem) -> bool {
    change.effective_ms == 0
}

/// Describes who must still sign a change, and when it takes effect.
pub(super) fn progress(change: &WaitingItem) -> Vec<String> {
    let mut lines = Vec::new();
    if !change.signed.is_empty() {
        lines.push(format!("signed by {}", printable(&change.signed.join(", "))));
    }
    if !is_collecting(change) {
        // After the quorum, `missing` can name only the votes of nodes.
        lines.push(match change.missing.first() {
            Some(votes) => format!("takes effect with {}", printable(votes)),
            None => format!("takes effect at {}", format_utc(change.effective_ms)),
        });
        return lines;
    }
    lines.push(format!("needs {}", printable(&change.missing.join(" and "))));
    lines.push(match change.delay_ms {
        0 => "takes effect with the last signature".to_owned(),
        ms => format!("takes effect {} after the last signature", Period::from_ms(ms)),
    });
    lines
}

/// Describes a change on one line.
pub(super) fn sentence(change: &WaitingItem) -> String {
    format!("{}: {}", printable(&change.summary), progress(change).join("; "))
}

/// Returns the command that signs a change, if it is collecting signatures.
pub(super) fn sign_command(change: &WaitingItem) -> Option<String> {
    is_collecting(change).then(|| format!("quorate proposal sign {}", short_id(change)))
}

pub(super) fn object(change: &WaitingItem) -> Value {
    let number = |value: u64| (value > 0).then_some(value);
    let text = |value: &str| (!value.is_empty()).then(|| value.to_owned());
    json!({
        "kind": change.kind, "id": hex::encode(&change.id), "summary": change.summary,
        "complete": !is_collecting(change), "version": number(change.version), "loosens": change.loosens,
        "list": text(&change.list), "entries": number(change.entries), "author": text(&change.author),
        "signed": change.signed, "missing": change.missing, "candidates": change.candidates,
        "delay_ms": is_collecting(change).then_some(change.delay_ms),
        "effective_ms": number(change.effective_ms), "expires_ms": number(change.expires_ms),
    })
}

impl Waiting {
    /// Asks the coordinator. An offline client derives a part of the list from its saved state.
    pub(super) async fn fetch(client: &Client) -> Result<Self, Fail> {
        if let Some(mut list) = client.waiting_changes(None).await? {
            list.changes.truncate(MAX_CHANGES);
            return Ok(Self { list, is_derived: false });
        }
        let info = client.cluster_info().await?;
        let mut list = WaitingList::default();
        let version = info.policy.unwrap_or_default().pending_version;
        if version > 0 {
            let pending = client.policy(version).await?;
            list.changes.push(WaitingItem {
                kind: "policy".to_owned(),
                id: pending.hash,
                summary: format!("policy version {version}"),
                version,
                effective_ms: pending.effective_ms,
                ..Default::default()
            });
        }
        let effective_ms = info.freeze.unwrap_or_default().lifts_ms;
        if effective_ms > 0 {
            let kind = "unfreeze".to_owned();
            let summary = "the unfreeze".to_owned();
            list.changes.push(WaitingItem { kind, summary, effective_ms, ..Default::default() });
        }
        Ok(Self { list, is_derived: true })
    }

    /// Returns the policy version that has its quorum and waits for its delay.
    pub(super) fn pending_version(&self) -> Option<&WaitingItem> {
        let mut changes = self.list.changes.iter();
        changes
            .find(|change| change.kind == "policy" && change.version > 1 && !is_collecting(change))
    }

    /// Returns the number of waiting changes, including those that the list omits.
    pub(super) fn count(&self) -> u64 {
        let listed = u64::try_from(self.list.changes.len()).unwrap_or(u64::MAX);
        listed.saturating_add(self.list.omitted)
    }

    /// Says what a listing of at most `most` changes leaves out.
    pub(super) fn gaps(&self, most: usize) -> Vec<String> {
        let shown = u64::try_from(self.list.changes.len().min(most)).unwrap_or(u64::MAX);
        let more = self.count().saturating_sub(shown);

        let mut gaps = Vec::new();
        if more > 0 {
            gaps.push(format!("and {more} more"));
        }
        if self.list.store_unavailable {
            gaps.push("proposals are not shown: the coordinator's store is unavailable".to_owned());
        }
        if self.is_derived {
            let gap =
                "proposals and key operations are not shown: the saved state does not have them";
            gaps.push(gap.to_owned());
        }
        gaps
    }

    /// Formats at most `most` changes, each with the command that signs it. Empty if nothing waits.
    pub(super) fn lines(&self, most: usize) -> String {
        let mut text = String::new();
        for change in self.list.changes.iter().take(most) {
            text.push_str(&format!("waiting   {}\n", printable(&change.summary)));
            let details = progress(change).into_iter().chain(sign_command(change));
            text.extend(details.map(|line| format!("          {line}\n")));
        }
        text.extend(self.gaps(most).iter().map(|gap| format!("waiting   {gap}\n")));
        text
    }

    /// The JSON fields `waiting` and `waiting_complete`.
    pub(super) fn fields(&self) -> [(&'static str, Value); 2] {
        let changes = self.list.changes.iter().map(object).collect();
        [("waiting", changes), ("waiting_complete", self.gaps(MAX_CHANGES).is_empty().into())]
    }
}
