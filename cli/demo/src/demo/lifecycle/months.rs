//! Simulates months passing between policy installation and the scenarios. Only in builds with
//! debug assertions; `QUORATE_CLOCK_AHEAD` sets the duration.

use quorate_clock::ahead;

use super::Report;
use crate::{Result, local::LocalCluster};

/// Keeps all services on the real clock until [`pass`] is called.
pub(super) fn wait() {
    ahead::hold_back(true);
}

/// Restarts these nodes and the coordinator with their clocks moved ahead.
pub(super) async fn pass(
    cluster: &mut LocalCluster,
    nodes: &[u16],
    report: &mut Report,
) -> Result<()> {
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
    report.check_and_show(
        "months-later",
        true,
        "all services restarted with their clocks moved ahead",
    );
    Ok(())
}
