//! Decides whether an address is safe to fund. Every command that prints an address of the cluster,
//! or data from which one can be derived, asks a [`FundingCheck`] first.
//!
//! A threshold of nodes includes an honest one. So a threshold must sign for the policy and for the
//! key and, unless the chain is a test network, for enough backups to rebuild that key.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use quorate_client::{Client, PublicKey, keys};
use quorate_policy::{chain::Chain, cluster::ClusterFile, document::PolicyHash};
use quorate_proto::{
    v1::KeyInfo,
    verdict::{Assessment, BackupShortage, ReportedShares},
};

use super::fitness;
use crate::{
    context::Context,
    fail::{Exit, Fail},
    offline,
    output::printable,
};

/// The challenge of the reports in a state file. The policy's hash dates them instead.
pub(crate) const SAVED_STATE_CHALLENGE: [u8; 32] = [0; 32];

/// The time that the nodes get to activate a new policy and to back up a new share.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

const NODES_HINT: &str = "start the nodes that `quorate status` lists as missing, and repeat the command; if this persists, suspect the coordinator";

/// The nodes' reports under a policy that is confirmed.
pub(crate) struct FundingCheck {
    /// The JSON field `fit_for_funds`; `None` if the verdict is unknown.
    pub(crate) is_fit: Option<bool>,
    cluster: ClusterFile,
    shares: ReportedShares,
    is_from_file: bool,
}

/// Asks the nodes for their reports. `policy` is the hash of the policy that the coordinator sent,
/// or `None` if it sent none.
///
/// # Errors
/// Fewer than a threshold of nodes confirm that policy.
pub(crate) async fn check_funding(
    context: &Context,
    client: &Client,
    policy: Option<PolicyHash>,
) -> Result<FundingCheck, Fail> {
    let threshold = usize::from(client.cluster().threshold);
    let hash = policy.map(|hash| hash.as_bytes().to_vec()).unwrap_or_default();
    let started = Instant::now();
    loop {
        let assessment = fitness::try_assess(context, client).await?;
        let reports = &assessment.reports;
        let confirming = reports.iter().filter(|report| report.policy_hash == hash).count();

        // Enough nodes answer, but too few of them have this policy in force.
        let has_other_policy = confirming < threshold && reports.len() >= threshold;
        let lacks_backup =
            assessment.findings.iter().any(|finding| finding.check.reason == "backup_missing");
        if (has_other_policy || lacks_backup) && started.elapsed() < SETTLE_TIMEOUT {
            tokio::time::sleep(RETRY_INTERVAL).await;
            continue;
        }

        if confirming >= threshold {
            return FundingCheck::new(context, client, &assessment);
        }
        if has_other_policy {
            let message = "the coordinator sent a policy that the nodes do not have in force";
            return Err(Fail::new(Exit::Unavailable, message).hint(
                "repeat the command, because the policy may just have changed; if this persists, suspect the coordinator",
            ));
        }
        let message =
            format!("only {confirming} of the {threshold} required nodes confirm the policy");
        return Err(Fail::new(Exit::Unavailable, message).hint(NODES_HINT));
    }
}

/// Like [`check_funding`], for a state file. No node can confirm that its policy is still in force,
/// so that policy must have the hash that the user has `noted`.
pub(crate) fn check_saved_funding(
    context: &Context,
    client: &Client,
    file: &Path,
    policy: Option<PolicyHash>,
    noted: Option<PolicyHash>,
) -> Result<FundingCheck, Fail> {
    let Some(noted) = noted else {
        return Err(Fail::new(Exit::Unavailable, "no node can confirm the policy of a state file")
            .hint("add --policy HASH, with the hash from your own notes"));
    };
    if policy != Some(noted) {
        let message = format!("{} does not have the policy {noted}", file.display());
        return Err(Fail::new(Exit::Unavailable, message)
            .hint("check your notes, and run `quorate cluster save-state` again"));
    }

    let cluster = client.cluster();
    let saved = offline::read_state(file, cluster.cluster_id.as_str())?.fitness.unwrap_or_default();
    let mut assessment = Assessment::new(cluster, None, &SAVED_STATE_CHALLENGE, &saved);
    assessment.reports.retain(|report| report.policy_hash[..] == noted.as_bytes()[..]);
    let check = FundingCheck::new(context, client, &assessment)?;
    Ok(FundingCheck { is_fit: None, is_from_file: true, ..check })
}

impl FundingCheck {
    fn new(context: &Context, client: &Client, assessment: &Assessment) -> Result<Self, Fail> {
        let accepted = fitness::accepted_recovery_key(context)?;
        let cluster = client.cluster();
        Ok(Self {
            is_fit: fitness::is_fit(assessment),
            cluster: cluster.clone(),
            shares: ReportedShares::new(&assessment.reports, cluster.threshold, accepted.as_ref()),
            is_from_file: false,
        })
    }

    /// Fails unless the addresses of a listed key are safe to fund on a chain.
    pub(crate) fn check_key(&self, info: &KeyInfo, chain: Chain) -> Result<(), Fail> {
        self.check_confirmed(keys::confirmed_by(&self.cluster, info).len())?;
        let key = PublicKey::decode(&info.public_package)?;
        self.check_shares(&key.id(), key.package().params().threshold(), chain)
    }

    /// Fails unless the nodes still hold the key with this id and, for a main network, have backed
    /// it up. The caller must have verified the nodes' signatures on the key itself.
    pub(crate) fn check_shares(
        &self,
        key_id: &[u8],
        key_threshold: u16,
        chain: Chain,
    ) -> Result<(), Fail> {
        // The signatures on a key stay valid after its retirement, whereas the reports are fresh.
        if !self.is_from_file {
            self.check_confirmed(self.shares.holders(key_id))?;
        }

        let shortage = self.shares.backup_shortage(key_id, key_threshold, chain);
        let Some(BackupShortage { backed_up, needed }) = shortage else { return Ok(()) };
        let message = format!(
            "only {backed_up} of the {needed} shares that rebuild the key have a backup, so funds on {chain} could be lost"
        );
        Err(Fail::new(Exit::Unavailable, message).hint(if self.is_from_file {
            "once `quorate status` says FIT, run `quorate cluster save-state` again"
        } else {
            "run `quorate status`, which says what each node's backup lacks"
        }))
    }

    fn check_confirmed(&self, nodes: usize) -> Result<(), Fail> {
        let threshold = self.cluster.threshold;
        if nodes >= usize::from(threshold) {
            return Ok(());
        }
        let message = format!("only {nodes} of the {threshold} required nodes confirm the key");
        Err(Fail::new(Exit::Unavailable, message).hint(NODES_HINT))
    }
}

/// Describes a failed check, for a command that prints the rest of its output.
pub(crate) fn withheld(fail: &Fail) -> String {
    let cause = printable(&fail.message);
    match &fail.hint {
        Some(hint) => format!("{cause}; {hint}"),
        None => cause,
    }
}
