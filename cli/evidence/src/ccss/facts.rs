//! Derives evidence for each requirement from the state of an installation.

use quorate_audit::{Kind, Query, Reader};
use quorate_policy::{
    compare::Value,
    document::{Destinations, Document, Effect, Requirement},
    id::RuleId,
    rule_keys::rule_keys,
    time::format_utc,
};
use quorate_proto::v1;

use crate::{configuration::Configuration, output::printable};

const DAY_MS: u64 = 86_400_000;

/// The available facts about an installation. All except configurations and local logs are as
/// reported by the coordinator.
#[derive(Debug, Default)]
pub(crate) struct Facts {
    pub(crate) now_ms: u64,
    pub(crate) cluster: v1::ClusterInfo,
    /// Keys in use.
    pub(crate) keys: Vec<v1::KeyInfo>,
    pub(crate) policy: Option<Document>,
    pub(crate) listed_logs: Vec<v1::LogInfo>,
    pub(crate) configurations: Vec<Configuration>,
    pub(crate) logs: Vec<Reader>,
}

#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) seen: Vec<String>,
    pub(super) concerns: Vec<String>,
}

impl Found {
    fn note(&mut self, is_fine: bool, text: String) {
        if is_fine { &mut self.seen } else { &mut self.concerns }.push(text);
    }
}

fn members(key: &v1::KeyInfo) -> Vec<u32> {
    let members = key.holders.iter().filter(|holder| holder.member);
    members.map(|holder| holder.node).collect()
}

fn quorum(groups: &[Requirement]) -> String {
    let each = groups.iter().map(|one| format!("{} of {}", one.min, one.group));
    Vec::from_iter(each).join(" and ")
}

/// Describes the approvals of a rule, with their alternatives.
fn approvals(policy: &Document, rule: &RuleId) -> String {
    let asked = rule_keys(policy).filter(|keys| keys.id == rule).flat_map(|keys| keys.approvals);
    let each = Vec::from_iter(asked.map(|(first, alternative)| match alternative {
        Some(other) => Value::Either(first.clone(), other.clone()).to_string(),
        None => Value::Quorum(first.clone()).to_string(),
    }));
    if each.is_empty() { "no approval".to_owned() } else { each.join(" and ") }
}

impl Facts {
    pub(super) fn about(&self, id: &str) -> Found {
        let mut found = Found::default();
        let to = &mut found;
        match id {
            "1.01.1.1" | "1.01.1.2" => self.origins(to, id == "1.01.1.1"),
            "1.01.1.3" => self.software(to),
            "1.02.2.1" => self.spares(to),
            "1.02.3.1" | "1.02.4.1" | "1.05.9.1" | "2.04.1.1" => {
                self.inventory(to, id == "2.04.1.1");
            }
            "1.03.1.1" => self.seals(to),
            "1.03.2.1" | "1.03.2.2" => self.backups(to),
            "2.02.1.1" => self.cosigned(to),
            "2.02.1.2" => self.ages(to),
            "2.02.2.1" | "2.02.2.2" => self.sinks(to),
            "2.02.3.1" | "2.02.3.2" => self.metrics(to),
            _ => {
                if let Some(policy) = &self.policy {
                    self.of_policy(policy, id, to);
                }
            }
        }
        found
    }

    fn of_policy(&self, policy: &Document, id: &str, to: &mut Found) {
        let authority = policy.authority();
        match id {
            "1.02.1.1" | "1.02.5.1" => to.seen.extend(policy.wallets().values().map(|wallet| {
                let key = self.keys.iter().find(|key| key.key_id[..] == wallet.key_id);
                let signers = key.map_or_else(String::new, |key| {
                    format!(", signed by {} of {} nodes", key.threshold, members(key).len())
                });
                format!("wallet {} on {}{signers}", wallet.id, wallet.chain)
            })),
            "1.04.1.1" | "1.04.3.1" => {
                let loosen = &authority.loosen;
                let people: u32 =
                    loosen.quorum.iter().fold(0, |sum, one| sum.saturating_add(one.min));
                let text = format!(
                    "under policy version {}, granting a role needs {} and a delay of {}",
                    policy.version(),
                    quorum(&loosen.quorum),
                    loosen.delay
                );
                to.note(people > 1, text);
                to.concerns.extend(self.cluster.suspended.iter().map(|one| {
                    format!(
                        "credential {} of {} is suspended",
                        printable(&one.credential),
                        printable(&one.person)
                    )
                }));
            }
            "1.05.1.1" => {
                for person in policy.people().values() {
                    for (name, key) in &person.credentials {
                        let is_passkey = key.passkey().is_some();
                        let what = if is_passkey {
                            "a passkey".to_owned()
                        } else {
                            format!(
                                "an {} key: the cluster cannot verify that a second factor protects it",
                                key.kind()
                            )
                        };
                        to.note(
                            is_passkey,
                            format!("credential {name} of {} is {what}", person.id),
                        );
                    }
                }
            }
            "1.05.2.1" => to.note(
                authority.export.is_none(),
                match &authority.export {
                    Some(groups) => {
                        format!("the policy lets {} authorise key export", quorum(groups))
                    }
                    None => "the policy does not allow key export".to_owned(),
                },
            ),
            "1.05.3.1" => {
                let people = Vec::from_iter(policy.people().keys().map(ToString::to_string));
                to.seen.push(format!(
                    "the policy's approvers and governors are {}",
                    people.join(", ")
                ));
            }
            "1.05.8.1" => {
                for rule in policy.rules().iter().filter(|rule| rule.effect == Effect::Allow) {
                    let is_open = rule.matches.to == Destinations::Any;
                    let whom = if is_open { "any destination" } else { "listed destinations" };
                    let approvals = approvals(policy, &rule.id);
                    to.note(
                        !is_open || !rule.require.is_empty(),
                        format!("rule {} allows {whom} and itself requires {approvals}", rule.id),
                    );
                }
            }
            "2.04.1.2" => {
                let groups =
                    Vec::from_iter(authority.freeze.iter().map(ToString::to_string)).join(", ");
                to.seen.push(format!(
                    "any member of {groups} can freeze; unfreezing needs {}",
                    quorum(&authority.unfreeze.quorum)
                ));
            }
            _ => {}
        }
    }

    fn origins(&self, to: &mut Found, with_generated: bool) {
        for key in self.keys.iter().filter(|key| key.imported || with_generated) {
            let how = if key.imported {
                "was imported: anyone who kept a copy can sign alone"
            } else {
                "was generated by its nodes"
            };
            to.note(!key.imported, format!("key {} {how}", printable(&key.name)));
        }
    }

    fn software(&self, to: &mut Found) {
        for node in &self.cluster.nodes {
            to.note(
                node.status.is_some(),
                match &node.status {
                    Some(status) => format!(
                        "node {} reports version {}",
                        node.index,
                        printable(&status.software)
                    ),
                    None => format!("node {} is not connected", node.index),
                },
            );
        }
    }

    fn spares(&self, to: &mut Found) {
        for key in &self.keys {
            let (name, held) = (printable(&key.name), members(key).len());
            let spare = held.saturating_sub(usize::try_from(key.threshold).unwrap_or(usize::MAX));
            to.note(
                spare > 0,
                format!(
                    "key {name} takes {} of {held} shares, so it can spare {spare}",
                    key.threshold
                ),
            );
            if key.nodes.len() < held {
                to.concerns.push(format!(
                    "key {name}: only nodes {:?} are connected with an active share",
                    key.nodes
                ));
            }
        }
    }

    fn inventory(&self, to: &mut Found, whole: bool) {
        for key in &self.keys {
            let name = printable(&key.name);
            to.seen.push(format!("key {name} has its shares at nodes {:?}", members(key)));
            if whole {
                let (scheme, public) = (printable(&key.scheme), hex::encode(&key.public_key));
                to.seen.push(format!(
                    "key {name} is {scheme} {public}, in epoch {} since {}",
                    key.epoch,
                    format_utc(key.since_ms)
                ));
                if key.refresh_overdue {
                    to.concerns.push(format!("the refresh of key {name} is overdue"));
                }
            }
        }
        if let Some(policy) = self.policy.as_ref().filter(|_| whole) {
            let people = policy.people().values();
            let credentials: usize = people.map(|person| person.credentials.len()).sum();
            to.seen.push(format!(
                "the policy has {credentials} personal credentials and {} machine keys",
                policy.machines().len()
            ));
        }
    }

    fn seals(&self, to: &mut Found) {
        for config in &self.configurations {
            let unlock = config.get(&["unlock", "kind"]).and_then(toml::Value::as_str);
            for (name, kind) in
                unlock.map(|kind| ("unlock", kind)).into_iter().chain(config.kinds("seal"))
            {
                let is_file = matches!(kind, "key-file" | "passphrase");
                let risk = if is_file {
                    ": a copy of that file and the store is enough to decrypt the shares"
                } else {
                    ""
                };
                to.note(
                    !is_file,
                    format!(
                        "{} has the seal {} of kind {}{risk}",
                        config.party,
                        printable(name),
                        printable(kind)
                    ),
                );
            }
        }
    }

    fn backups(&self, to: &mut Found) {
        for log in &self.logs {
            let quorate_audit::Party::Node(node) = log.origin().party() else {
                continue;
            };

            let mut query = Query::default();
            query.kinds = vec![Kind::BACKUP];
            let entries = log.search(query).map_while(Result::ok).map(|record| record.entry);
            let last_ms = entries
                .filter(|entry| entry.text("event") == Some("read"))
                .map(|entry| entry.at_ms)
                .max();
            let Some(last_ms) = last_ms else {
                to.concerns.push(format!("the log of node {node} records no backup"));
                continue;
            };

            to.seen.push(format!(
                "node {node} last exported its shares for a backup at {}",
                format_utc(last_ms)
            ));

            let newer = self
                .keys
                .iter()
                .filter(|key| key.since_ms > last_ms && members(key).contains(&node.into()));
            to.concerns.extend(newer.map(|key| {
                format!(
                    "the share of key {} at node {node} is newer than that backup",
                    printable(&key.name)
                )
            }));
        }
    }

    fn cosigned(&self, to: &mut Found) {
        for log in &self.listed_logs {
            let witnesses = log.witnesses.iter().filter(|one| !one.cosignature.is_empty()).count();
            let origin = printable(&log.origin);
            to.note(
                witnesses > 0,
                format!(
                    "log {origin} has {} entries, and cosignatures of {witnesses} nodes",
                    log.size
                ),
            );
            for one in &log.witnesses {
                if matches!(one.refusal(), v1::WitnessRefusal::Fork | v1::WitnessRefusal::Shrunk) {
                    to.concerns
                        .push(format!("node {} saw log {origin} rewritten or truncated", one.node));
                }
            }
        }

        let unlisted = self
            .cluster
            .nodes
            .iter()
            .filter(|node| self.listed_logs.iter().all(|log| log.node != node.index));
        to.concerns.extend(unlisted.map(|node| {
            format!("the coordinator has no information on the log of node {}", node.index)
        }));
    }

    fn ages(&self, to: &mut Found) {
        for log in &self.logs {
            if let Some(Ok(first)) = log.entries(log.range().start).next() {
                let days = self.now_ms.saturating_sub(first.entry.at_ms) / DAY_MS;
                to.note(
                    days >= 365,
                    format!("the log of {} goes back {days} days", log.origin().party()),
                );
            }
        }
    }

    fn sinks(&self, to: &mut Found) {
        for config in &self.configurations {
            let sinks = config.kinds("sink");
            let each = sinks
                .iter()
                .map(|(name, kind)| format!("{} ({})", printable(name), printable(kind)));
            let has = if sinks.is_empty() {
                "no sink".to_owned()
            } else {
                format!("the sinks {}", Vec::from_iter(each).join(", "))
            };
            to.note(
                sinks.iter().any(|(_, kind)| *kind != "file"),
                format!("{} has {has}", config.party),
            );
        }
    }

    fn metrics(&self, to: &mut Found) {
        for config in &self.configurations {
            let offers =
                ["listen", "otlp_url"].iter().any(|key| config.get(&["metrics", key]).is_some());
            let what = if offers { "offers" } else { "offers no" };
            to.note(offers, format!("{} {what} metrics for alerts", config.party));
        }
    }
}
