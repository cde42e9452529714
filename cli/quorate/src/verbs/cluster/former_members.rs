//! Warns of retired nodes that may still have a share of a key that pays transfers.

use quorate_proto::v1::{FormerMember, FormerMembers};
use serde_json::{Value, json};

use crate::output::printable;

const REMEDY: &str = "make sure that each such node's store and backups are erased, or move the funds to a new key and retire this one, which ends the warning";

fn message(key: &FormerMembers) -> String {
    let name = |node: &FormerMember| match node.index {
        Some(index) => format!("node {index}"),
        None => format!("node {:.64}", hex::encode(&node.node_id)),
    };
    format!(
        "key {}: retired {} may still have an old share, with which hostile parties could pay a transfer twice",
        printable(&key.key_name),
        key.nodes.iter().map(name).collect::<Vec<_>>().join(" and "),
    )
}

pub(super) fn lines(key: &FormerMembers) -> String {
    format!("WARNING   {}\n          {REMEDY}\n", message(key))
}

pub(super) fn object(key: &FormerMembers) -> Value {
    let node =
        |node: &FormerMember| json!({"index": node.index, "node_id": hex::encode(&node.node_id)});
    json!({
        "key": key.key_name, "key_id": hex::encode(&key.key_id),
        "nodes": key.nodes.iter().map(node).collect::<Vec<_>>(),
        "message": message(key), "hint": REMEDY,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_names_the_key_and_each_node_by_number_or_id() {
        let node = |index| FormerMember { node_id: vec![0xab; 32].into(), index };
        let nodes = vec![node(Some(3)), node(None)];
        let key = FormerMembers { key_id: vec![1; 32].into(), key_name: "hot".to_owned(), nodes };
        let start = format!("WARNING   key hot: retired node 3 and node {} may", "ab".repeat(32));
        assert!(lines(&key).starts_with(&start), "{}", lines(&key));
        assert_eq!(object(&key).pointer("/nodes/0/index"), Some(&json!(3)));
        assert_eq!(object(&key).pointer("/nodes/1/index"), Some(&Value::Null));
    }
}
