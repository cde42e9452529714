//! Determines whether a payment could be signed now, for `quorate cluster status`.

use quorate_client::{Client, connect::ReadinessWarnings};
use quorate_proto::v1;
use serde_json::{Value, json};

use super::versions;
use crate::{
    fail::{Exit, Fail},
    output::printable,
    verbs::{node::waits::one_line, waiting::Waiting},
};

/// The coordinator's readiness report.
pub(super) struct Readiness {
    pub(super) report: v1::ReadinessReport,
    pub(super) warnings: ReadinessWarnings,
}

/// Asks the coordinator for the state of the cluster, its readiness and the waiting changes.
pub(super) async fn fetch(client: &Client) -> Result<(v1::ClusterInfo, Readiness, Waiting), Fail> {
    let info = client.cluster_info().await?;
    if let Some(problem) = versions::of_coordinator(&info) {
        return Err(Fail::new(Exit::CheckFailed, format_args!("the coordinator {problem}")));
    }
    let (report, warnings) = client.readiness_and_warnings().await?;
    let readiness = Readiness { report, warnings };
    Ok((info, readiness, Waiting::fetch(client).await?))
}

impl Readiness {
    pub(super) const fn is_ready(&self) -> bool {
        self.report.blockers.is_empty()
    }

    /// The `payments` lines of the text output.
    pub(super) fn lines(&self) -> String {
        let blocked = |blocker: &v1::PaymentBlocker| {
            let message = printable(&blocker.message);
            let hint = printable(&blocker.hint);
            format!("payments  BLOCKED: {message}\n          {hint}\n")
        };
        let mut lines: String = self.report.blockers.iter().map(blocked).collect();
        for blocked in &self.report.blocked_wallets {
            let [wallet, message, hint] =
                [&blocked.wallet, &blocked.message, &blocked.hint].map(|text| one_line(text));
            lines.push_str(&format!(
                "payments  BLOCKED for wallet {wallet}: {message}\n          {hint}\n"
            ));
        }
        if !self.is_ready() {
            return lines;
        }

        let shortage = match self.report.spare_nodes {
            ..0 => Some("some key or rule has too few nodes, so its payments wait"),
            0 => Some("no node is spare: some payments wait if one fails"),
            _ => None,
        };
        match shortage {
            None if lines.is_empty() => "payments  ready\n".to_owned(),
            None => lines,
            Some(shortage) if lines.is_empty() => format!("payments  ready, but {shortage}\n"),
            Some(shortage) => format!("{lines}payments  {shortage}\n"),
        }
    }

    /// Describes each stalled wallet, with the next step.
    pub(super) fn stalls(&self) -> impl Iterator<Item = String> {
        self.warnings.stalled_wallets.iter().map(|wallet| {
            let wallet = printable(wallet);
            format!("the oldest approved transfer of wallet {wallet} is not being mined; see docs/runbooks/transfer-stuck.md")
        })
    }

    /// Describes a node's latest VM snapshot check if it timed out, with the next step.
    pub(super) fn snapshot_warning(&self, node: &v1::NodeInfo) -> Option<&'static str> {
        if !self.warnings.snapshot_timeouts.contains(&node.index) {
            return None;
        }
        Some(
            "its latest VM snapshot check timed out, and it signed anyway; unless a peer was down, raise snapshots.patience in its node.toml above its rtt plus its farthest peer's",
        )
    }

    /// The `blockers` field of the JSON output.
    pub(super) fn blockers(&self) -> Value {
        let blockers = self.report.blockers.iter();
        blockers
            .map(|blocker| json!({"reason": blocker.reason, "message": blocker.message, "hint": blocker.hint}))
            .collect()
    }

    /// The `blocked_wallets` field of the JSON output.
    pub(super) fn blocked_wallets(&self) -> Value {
        let object = |blocked: &v1::BlockedWallet| {
            let v1::BlockedWallet { wallet, reason, message, hint } = blocked;
            json!({"wallet": wallet, "reason": reason, "message": message, "hint": hint})
        };
        self.report.blocked_wallets.iter().map(object).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(blocked_wallets: &[v1::BlockedWallet], spare_nodes: i64) -> String {
        let blocked_wallets = blocked_wallets.to_vec();
        let report = v1::ReadinessReport { blockers: Vec::new(), spare_nodes, blocked_wallets };
        Readiness { report, warnings: ReadinessWarnings::default() }.lines()
    }

    #[test]
    fn payments_are_not_called_ready_while_a_wallet_is_blocked() {
        let blocked = [v1::BlockedWallet {
            wallet: "hot".to_owned(),
            reason: "no_funds".to_owned(),
            message: "it is\n empty".to_owned(),
            hint: "fund it".to_owned(),
        }];
        let named = "payments  BLOCKED for wallet hot: it is empty\n          fund it\n";

        assert_eq!(lines(&[], 1), "payments  ready\n");
        assert!(lines(&[], 0).starts_with("payments  ready, but no node is spare"));
        assert_eq!(lines(&blocked, 1), named);
        assert!(lines(&blocked, 0).starts_with(&format!("{named}payments  no node is spare")));
    }
}
