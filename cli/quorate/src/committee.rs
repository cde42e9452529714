//! Maps the holders of a key to their indexes in the cluster file.

use std::collections::BTreeSet;

use quorate_core::{id::NodeId, identity::IdentityPublic, keys::PublicKeyPackage};
use quorate_policy::cluster::ClusterFile;
use quorate_proto::v1::KeyInfo;

use crate::fail::Fail;

/// Returns the indexes of the nodes that hold a key.
///
/// # Errors
/// The key is not active, or a holder is not in the cluster file.
pub(crate) fn committee(cluster: &ClusterFile, key: &KeyInfo) -> Result<BTreeSet<u16>, Fail> {
    let package = PublicKeyPackage::decode(&key.public_package)
        .map_err(|_| Fail::invalid(format_args!("key {} is {}", key.name, key.state)))?;
    let number = |id: &NodeId| {
        let mut nodes = cluster.nodes.iter();
        let node = nodes.find(|node| {
            IdentityPublic::from_bytes(&node.identity)
                .is_ok_and(|identity| identity.node_id() == *id)
        });
        node.map(|node| node.index).ok_or_else(|| {
            Fail::invalid(format_args!(
                "node {id}, which holds key {}, is not in the cluster file",
                key.name
            ))
            .hint("keep a node in the cluster file until it holds no shares")
        })
    };
    package.nodes().values().map(number).collect()
}
