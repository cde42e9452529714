//! In builds with debug assertions months may lie between the policy and the scenarios: `QUORATE_CLOCK_AHEAD` says how long.

use quorate_proto::clock::ahead;

use super::Report;
use crate::{fail::Fail, local::LocalCluster};

/// Until [`pass`] everybody goes by the machine's own clocks.
pub(super) fn wait() {
    ahead::hold_back(true);
}

/// Stops these nodes and the coordinator, and starts them again as if that time had passed meanwhile.
pub(super) async fn pass(
    cluster: &mut LocalCluster,
    nodes: &[u16],
    report: &mut Report,
) -> Result<(), Fail> {
    if !ahead::is_asked_for() {
        return Ok(());
    }
    cluster.crash_coordinator()?;
    for node in nodes {
        cluster.crash_node(*node)?;
    }
    ahead::hold_back(false);
    cluster.start_coordinator()?;
    for node in nodes {
        cluster.start_node(*node)?;
    }
    cluster.connected(nodes.len()).await?;
    report.check(
        "months-later",
        true,
        "all services have stopped, and come back after the time that was asked for",
    );
    Ok(())
}
