//! Reads the public keys of a node whose store was created on its own host.

use std::path::Path;

use quorate_host::settings::{ConfigError, Reader, read_text};
use quorate_policy::{
    cluster::{ClusterFile, NodeEntry},
    id::ClusterId,
};
use quorate_proto::convert::reshare::roster_of;

use crate::{Error, Result};

/// Reads the file from `quorate node init` as the entry for `index`. Refuses keys with which the
/// cluster could not start.
pub fn read_node_identity(path: &Path, cluster: &ClusterFile, index: u16) -> Result<NodeEntry> {
    let wrong = |problems| {
        Error::invalid(ConfigError::new(path, problems))
            .hint("--from takes the request file from `quorate setup node --join`, or the identity.toml from `quorate node init`")
    };
    let text = read_text(path).map_err(|problem| wrong(vec![problem]))?;
    let mut reader = Reader::new(&text);

    let id = reader.text("", "cluster_id", None);
    if id.is_some_and(|id| !ClusterId::parse(&id).is_ok_and(|id| id == cluster.cluster_id)) {
        let message = format!("the file is for another cluster than {}", cluster.cluster_id);
        reader.complain("", "cluster_id", message);
    }

    let [identity, exchange] = ["identity", "exchange"].map(|key| {
        let bytes = hex::FromHex::from_hex(reader.text("", key, None)?).ok();
        if bytes.is_none() {
            reader.complain("", key, format!("{key} must be 64 hexadecimal digits"));
        }
        bytes
    });

    let entry = match (identity, exchange, reader.finish()) {
        (Some(identity), Some(exchange), problems) if problems.is_empty() => {
            NodeEntry { index, identity, exchange }
        }
        (_, _, problems) => return Err(wrong(problems)),
    };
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
