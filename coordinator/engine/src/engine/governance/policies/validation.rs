//! Checks a new policy version before it is stored: the governance rules must accept it, and the
//! connected nodes must be able to read it.

use std::sync::Arc;

use quorate_policy::{
    document::{Document, DocumentError, PolicyHash},
    governance::{
        Change, Installed, check_budget_ids, check_current_schema, check_quota_holders,
        check_tightening, classify,
    },
    installed::networks::{NetworkConflict, check_networks},
    optional_families::OptionalFamilies,
    records::{self, GovernanceRecord, Moment},
    time::format_utc,
};
use quorate_proto::v1::{self, Failure, FailureCode};

use super::{info, no_policy, policy_row, refused, signed_document};
use crate::{engine::governance::Governance, links::Link};

/// Maximum loosened items listed in the explanation of a delay.
const MAX_LOOSENED_ITEMS: usize = 8;

/// The source of a policy version under validation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// It was submitted with all its signatures.
    Activation,
    /// It was admitted when its proposal was opened, possibly by an earlier release.
    OpenProposal,
}

/// Refuses a renamed budget, and a first policy or a loosening with an older schema. Earlier
/// releases accepted both, so this applies only to a version that nobody has submitted before.
pub(in crate::engine::governance) fn check_new_version(
    before: Option<&Installed>,
    after: &Document,
) -> Result<(), Failure> {
    let refused = |error: DocumentError| {
        let problems = Vec::from_iter(error.problems.into_iter().map(|problem| problem.message));
        Failure::new(FailureCode::Conflict, problems.join("; ")).hint("nothing was changed")
    };

    let before = before.map(Installed::document);
    check_current_schema(before, after).map_err(refused)?;
    if let Some(before) = before {
        check_budget_ids(before, after).map_err(refused)?;
    }
    Ok(())
}

/// Explains why a document does not take effect at once, one sentence per reason.
fn waits(before: Option<&Installed>, installed: &Installed, now_ms: u64) -> Vec<String> {
    let document = installed.document();
    let mut waits = Vec::new();
    if document.not_before_ms() > now_ms {
        let from = format_utc(document.not_before_ms());
        waits.push(format!("its not_before is {from}"));
    }

    let Some(before) = before else {
        return waits;
    };
    if before.effective_ms() > now_ms {
        let from = format_utc(before.effective_ms());
        waits.push(format!("the version before it is in force from {from} on"));
    }

    let authority = before.document().authority();
    let (clause, delay) = match installed.change() {
        Change::Loosen => ("loosen", authority.loosen.delay),
        Change::Tighten => ("tighten", authority.tighten.delay),
    };
    if delay.as_ms() > 0 {
        waits.push(format!("governance.{clause} has a delay of {delay}"));
        let loosened = classify(before.document(), document).loosened;
        waits.extend(loosened.into_iter().take(MAX_LOOSENED_ITEMS));
    }
    waits
}

impl Governance {
    /// Validates a document. Returns the records with it added, and a description of the change.
    pub(super) fn prepare(
        &self,
        request: &v1::InstallPolicy,
        origin: Origin,
        now_ms: u64,
    ) -> Result<(records::RecordSet, v1::PolicyInfo), Failure> {
        let signed = signed_document(&request.document, &request.signatures)?;
        let hash = PolicyHash::of(&signed.document);
        let now = Moment::of_wall(now_ms);
        let records = self.records();
        let before = records.in_force(&now);
        let after = records
            .with(GovernanceRecord::Policy(signed.clone()), now)
            .map_err(|error| refused(&error))?;

        let is_submitted = |policy: &&Installed| *policy.hash() == hash;
        let pending = after.pending(&now).filter(is_submitted);
        let installed = pending.or_else(|| after.in_force(&now).filter(is_submitted));
        let installed = installed.ok_or_else(no_policy)?;

        check_quota_holders(installed.document(), &self.cluster)
            .map_err(|error| refused(&error.into()))?;
        if let Some(before) = before
            && installed.change() == Change::Tighten
        {
            check_tightening(before.document(), installed.document())
                .map_err(|error| Failure::new(FailureCode::Denied, error.to_string()))?;
        }
        self.check_networks(before, installed.document())?;
        if before.is_none() {
            self.check_none_is_restored(&hash)?;
        }
        if origin == Origin::Activation {
            check_new_version(before, installed.document())?;
        }
        self.check_support(before, installed.document())?;

        let row = policy_row(&signed, installed.document().version(), now_ms);
        let mut info = info(&row, installed.effective_ms());
        info.change = installed.change().to_string();
        info.waits = waits(before, installed, now_ms);
        Ok((after, info))
    }

    /// Refuses a new wallet whose key would serve both a main network and a test network.
    pub(in crate::engine::governance) fn check_networks(
        &self,
        before: Option<&Installed>,
        after: &Document,
    ) -> Result<(), Failure> {
        let keys = |key_id: &[u8; 32], path: &[u32]| self.keys.public_key_at(key_id, path);
        check_networks(before, after, &keys).map_err(|conflict| {
            Failure::new(FailureCode::Denied, conflict.to_string()).hint(NetworkConflict::HINT)
        })
    }

    /// Refuses a first policy that a restored node does not have. The first governors can always
    /// sign one, and this coordinator would then refuse the cluster's true history.
    fn check_none_is_restored(&self, hash: &PolicyHash) -> Result<(), Failure> {
        let lacks_policy = |link: &Arc<Link>| {
            link.status().is_some_and(|status| {
                let has_policy =
                    status.policy.as_ref().is_some_and(|policy| policy.hash == hash.as_bytes()[..]);
                !status.catching_up.is_empty() && !has_policy
            })
        };
        let Some(link) = self.links.all().into_iter().find(lacks_policy) else { return Ok(()) };

        let message = format!(
            "node {} was restored, so this cluster may have a policy already",
            link.index()
        );
        Err(Failure::new(FailureCode::CatchingUp, message)
            .hint("`quorate node status` shows what the node waits for; the coordinator then takes the policy from the nodes"))
    }

    /// Refuses a document with a chain family that a node lacks, with too few signers for a key, or
    /// with a first risk gate for which this coordinator has no address.
    pub(in crate::engine::governance) fn check_support(
        &self,
        before: Option<&Installed>,
        after: &Document,
    ) -> Result<(), Failure> {
        let before = before.map(Installed::document);

        let all_nodes = || self.cluster.nodes.iter().map(|node| node.index).collect();
        let quota_holders = after.quota_holders().cloned().unwrap_or_else(all_nodes);
        self.check_chain_support(&OptionalFamilies::of_policy(after), before, &quota_holders)?;
        self.check_keys_keep_signers(before, after)?;

        let is_first_gate = after.gate().is_some() && before.and_then(Document::gate).is_none();
        if is_first_gate && self.config.gate.is_none() {
            let message =
                "the policy names a risk gate, and this coordinator has no address for it";
            return Err(Failure::new(FailureCode::Conflict, message)
                .hint("add a [gate] with its url to every coordinator.toml, then restart the coordinators"));
        }
        Ok(())
    }
}
