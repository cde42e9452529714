//! Recognises the hosts that are too old to connect to this build.

use quorate_proto::{
    v1::{ClusterInfo, NodeInfo},
    versions::{GREETING, UPGRADE_PATHS, Versions},
};

/// Describes the coordinator's problem, if it is too old.
pub(super) fn of_coordinator(info: &ClusterInfo) -> Option<String> {
    too_old(coordinator_version(&info.software), Versions::OURS)
}

/// Describes a node's problem, if it is known to be too old.
pub(in crate::verbs) fn of_node(node: &NodeInfo) -> Option<String> {
    // Zero means that the node has not connected.
    if node.highest_version == 0 {
        return None;
    }
    too_old(node.highest_version, Versions::OURS)
}

/// A coordinator reports its highest protocol version only as the build metadata of its software.
fn coordinator_version(software: &str) -> u32 {
    let metadata = software.rsplit_once("+frames.");
    metadata.and_then(|(_, version)| version.parse().ok()).unwrap_or(GREETING)
}

fn too_old(highest: u32, ours: Versions) -> Option<String> {
    let lowest = ours.lowest();
    (highest < lowest).then(|| {
        format!("has protocol version {highest}, but this build needs at least {lowest}: {UPGRADE_PATHS}")
    })
}

#[cfg(test)]
mod tests {
    use quorate_proto::versions::SOFTWARE;

    use super::*;

    #[test]
    fn only_a_host_below_the_lowest_version_is_too_old() {
        for (software, is_too_old) in [
            ("quorate/0.1.0", true),
            ("quorate/0.1.7+frames.15", true),
            ("quorate/0.2.0+frames.17", false),
        ] {
            let problem = too_old(coordinator_version(software), Versions::said(17, 18));
            assert_eq!(problem.is_some(), is_too_old, "{software}");
        }
        assert_eq!(coordinator_version(SOFTWARE), Versions::OURS.highest());
        assert_eq!(of_node(&NodeInfo::default()), None);
    }
}
