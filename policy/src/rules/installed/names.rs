//! The names of a policy's parties, and those that a version has removed.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Installed;
use crate::base::id::MachineId;
use crate::rules::document::Document;

/// The names that an ancestor of a version had, and that the version lacks.
// Shared between versions, since few of them remove a name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemovedNames(Arc<BTreeSet<String>>);

impl RemovedNames {
    /// Returns the removed names of `next`, the successor of `before`.
    pub(super) fn after(before: &Installed, next: &Document) -> Self {
        let earlier = &before.removed_names;
        let mut removed: BTreeSet<&str> = earlier.0.iter().map(String::as_str).collect();
        removed.extend(party_names(&before.document));
        for name in party_names(next) {
            removed.remove(name);
        }

        if removed.iter().eq(earlier.0.iter()) {
            return earlier.clone();
        }
        Self(Arc::new(removed.into_iter().map(str::to_owned).collect()))
    }
}

impl Installed {
    /// Returns whether an earlier version had a party of this name, and this version has none.
    #[must_use]
    pub fn has_removed(&self, name: &str) -> bool {
        self.removed_names.0.contains(name)
    }
}

/// Returns the names of a document's people, machines, guardians, relayers, observers and risk
/// gate, suspended or not.
pub fn party_names(document: &Document) -> impl Iterator<Item = &str> {
    let services = document.transfer_settings();
    let machines = document.machines().keys();
    let machines = machines.chain(services.relayers.keys()).chain(services.observers.keys());
    let people = document.people().values().map(|person| person.id.as_str());
    people
        .chain(machines.map(MachineId::as_str))
        .chain(document.guardians().map(|guardian| guardian.id.as_str()))
        .chain(document.gate().map(|gate| gate.id().as_str()))
}
