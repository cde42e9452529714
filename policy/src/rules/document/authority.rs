//! The `[governance]` table: who may change the policy, freeze, unfreeze, reshare and export keys.
//!
//! The readers take a TOML value (`v`) and the list of problems (`p`). They return `None` after
//! recording a problem, and read every key first, so that one pass reports all problems.

use std::collections::BTreeSet;

use super::rule::{Requirement, read_requirements};
use crate::base::id::GroupId;
use crate::base::problem::Problems;
use crate::base::time::Period;
use crate::base::toml_reader::Value;

/// The governance table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// The clause for a change that provably permits nothing new.
    pub tighten: Clause,
    /// The clause for any other change.
    pub loosen: Clause,
    /// Any single member of these groups may freeze signing.
    pub freeze: BTreeSet<GroupId>,
    /// The clause for lifting a freeze.
    pub unfreeze: Clause,
    /// The quorum for resharing a key to other nodes or another threshold, and for retiring a key.
    /// Defaults to the quorum of `loosen`.
    pub reshare: Option<Vec<Requirement>>,
    /// The quorum for exporting a key. If absent, export is disabled.
    pub export: Option<Vec<Requirement>>,
}

impl Authority {
    /// The groups that any quorum names.
    pub(crate) fn quorum_groups(&self) -> impl Iterator<Item = &GroupId> {
        let clauses = [&self.loosen, &self.tighten, &self.unfreeze].map(|clause| &clause.quorum);
        let quorums = clauses.into_iter().chain(&self.reshare).chain(&self.export);
        quorums.flatten().map(|requirement| &requirement.group)
    }
}

/// A quorum, and the delay before its decision takes effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clause {
    /// The required number of distinct people from each group; never empty. Machines do not count.
    pub quorum: Vec<Requirement>,
    /// The delay after the quorum is complete.
    pub delay: Period,
}

pub(super) fn read_authority(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<Authority> {
    let mut table = value.table(problems)?;
    let tighten = table.required("tighten", problems, |v, p| read_clause(v, p, false));
    let loosen = table.required("loosen", problems, |v, p| read_clause(v, p, true));
    let freeze = table.required("freeze", problems, |v, p| {
        let mut table = v.table(p)?;
        let groups = table.required("any_of", p, |v, p| v.one_or_more(p, GroupId::parse));
        table.finish(p);
        groups
    });
    let unfreeze = table.required("unfreeze", problems, |v, p| read_clause(v, p, true));

    let quorum_only = |v: &Value<'_, '_>, p: &mut Problems<'_>| {
        let mut table = v.table(p)?;
        let quorum = table.required("quorum", p, read_quorum);
        table.finish(p);
        quorum
    };
    let reshare = table.optional("reshare", problems, quorum_only);
    let export = table.optional("export", problems, quorum_only);
    table.finish(problems);

    Some(Authority {
        tighten: tighten?,
        loosen: loosen?,
        freeze: freeze?,
        unfreeze: unfreeze?,
        reshare: reshare?,
        export: export?,
    })
}

pub(super) fn read_quorum(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<Vec<Requirement>> {
    let quorum = read_requirements(value, problems)?;
    if quorum.is_empty() {
        value.fault("a quorum needs at least one group", problems)
    } else {
        Some(quorum)
    }
}

fn read_clause(
    value: &Value<'_, '_>,
    problems: &mut Problems<'_>,
    needs_delay: bool,
) -> Option<Clause> {
    let mut table = value.table(problems)?;
    let quorum = table.required("quorum", problems, read_quorum);
    let read = |v: &Value<'_, '_>, p: &mut Problems<'_>| v.parsed(p, Period::parse);
    let delay = if needs_delay {
        table.required("delay", problems, read)
    } else {
        table.optional("delay", problems, read).map(Option::unwrap_or_default)
    };
    table.finish(problems);
    Some(Clause { quorum: quorum?, delay: delay? })
}
