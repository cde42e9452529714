//! Names the hosts whose builds lack a protocol version.

use quorate_proto::v1::ClusterInfo;

/// Names the coordinator and the selected nodes, as far as they lack `needed`. A node whose version
/// is unknown is not among them.
pub(super) fn below(
    needed: u32,
    cluster: &ClusterInfo,
    is_selected: impl Fn(u32) -> bool,
) -> Vec<String> {
    let mut older: Vec<String> = cluster
        .nodes
        .iter()
        .filter(|node| is_selected(node.index))
        .filter(|node| (1..needed).contains(&node.highest_version))
        .map(|node| format!("node {}", node.index))
        .collect();

    // A coordinator reports its protocol version only as the build metadata of its software.
    let metadata = cluster.software.rsplit_once("+frames.");
    let version = metadata.and_then(|(_, version)| version.parse::<u32>().ok());
    if version.is_none_or(|version| version < needed) {
        older.push("the coordinator".to_owned());
    }
    older
}
