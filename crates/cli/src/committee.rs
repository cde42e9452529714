//! The holders of a key, by their numbers in the cluster file.

use std::collections::BTreeSet;

use quorate_core::{id::NodeId, identity::IdentityPublic, keys::PublicKeyPackage};
use quorate_policy::cluster::ClusterFile;
use quorate_proto::v1::KeyInfo;

use crate::fail::Fail;

/// Which nodes of the cluster file hold a key.
///
/// # Errors
/// The key is not active, or somebody else holds a share of it.
pub fn committee(cluster: &ClusterFile, key: &KeyInfo) -> Result<BTreeSet<u16>, Fail> {
    let package = PublicKeyPackage::decode(&key.public_package)
        .map_err(|_| Fail::invalid(format_args!("key {} is {}", key.name, key.state)))?;
    let number = |id: &NodeId| {
        let mut nodes = cluster.nodes.iter();
        let node = nodes.find(|node| {
            IdentityPublic::from_bytes(&node.identity).is_ok_and(|it| it.node_id() == *id)
        });
        node.map(|node| node.index).ok_or_else(|| {
            Fail::invalid(format_args!("the cluster file has no node {id} of key {}", key.name))
                .hint("a node stays in the cluster file until no key has a share there")
        })
    };
    package.nodes().values().map(number).collect()
}
