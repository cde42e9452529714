//! Reads the public keys of a node whose store was created on its own host.

use std::path::Path;

use quorate_host::settings::{self, ConfigError, read_text, value::Text};
use quorate_policy::{
    cluster::{ClusterFile, NodeEntry},
    id::ClusterId,
};
use quorate_proto::convert::reshare::roster_of;

use super::field;
use crate::{Error, Result};

/// Reads the file from `quorate node init` as the entry for `index`. Refuses keys with which the
/// cluster could not start.
pub fn read_node_identity(path: &Path, cluster: &ClusterFile, index: u16) -> Result<NodeEntry> {
    let wrong = |problems| {
        Error::invalid(ConfigError::new(path, problems))
            .hint("--from takes the request file from `quorate setup node --join`, or the identity.toml from `quorate node init`")
    };
    let text = read_text(path).map_err(|problem| wrong(vec![problem]))?;
    let (entry, problems) = settings::parse(&text, path, |tables| {
        if let Some(Text(id)) = tables.read_key("", "cluster_id")
            && !ClusterId::parse(&id).is_ok_and(|id| id == cluster.cluster_id)
        {
            let message = format!("the file is for another cluster than {}", cluster.cluster_id);
            tables.complain("", "cluster_id", message);
        }

        let [identity, exchange] = ["identity", "exchange"].map(|key| {
            field(tables, key, |text| {
                hex::FromHex::from_hex(text).map_err(|_| "must be 64 hexadecimal digits")
            })
        });
        Some(NodeEntry { index, identity: identity?, exchange: exchange? })
    });

    let entry = entry.ok_or_else(|| wrong(problems))?;
    check_new_node(path, cluster, entry)?;
    Ok(entry)
}

/// Checks that the keys from the file at `path` are valid and belong to no other node.
pub(crate) fn check_new_node(path: &Path, cluster: &ClusterFile, entry: NodeEntry) -> Result<()> {
    let shares_key =
        |node: &&NodeEntry| node.identity == entry.identity || node.exchange == entry.exchange;
    if let Some(node) = cluster.nodes.iter().find(shares_key) {
        return Err(Error::invalid_file(
            path,
            format_args!("node {} already has these keys", node.index),
        ));
    }
    let mut larger = cluster.clone();
    larger.nodes.push(entry);
    roster_of(&larger).map(drop).map_err(|error| Error::invalid_file(path, error))
}
