//! `quorate-node init`: creates a node's store on its own host, so that only public keys leave it.

use std::path::Path;

use quorate_policy::{cluster::ClusterFile, document::PolicyHash, id::ClusterId};
use quorate_signer_node::{
    config::Unlock,
    init::{PublicIdentity, create_joining_store, create_store},
};
use serde_json::json;

use crate::{args::InitArgs, disk, fail::Fail, output::Reply, seed};

/// Runs the subcommand, with the cluster file at `path`.
pub(super) fn run(path: &Path, args: &InitArgs) -> Result<Reply, Fail> {
    let bytes = disk::read(path, disk::CONFIG_FILE)
        .map_err(|fail| fail.hint("pass a copy of the cluster file with --cluster"))?;
    let cluster = ClusterFile::parse(&bytes)
        .map_err(|e| Fail::invalid(format_args!("{}: {e}", path.display())))?;
    let id = &cluster.cluster_id;

    disk::new_dir(&args.dir)?;
    let public = make_store(&args.dir, id, StoreKind::Joining(args.policy))?;
    let identity = hex::encode(public.identity);
    let exchange = hex::encode(public.exchange);

    let file = args.dir.join("identity.toml");
    disk::write_new(
        &file,
        format!(
            "# The public keys of a new node, for `quorate node enroll --from`.\n\
             cluster_id = \"{id}\"\nidentity = \"{identity}\"\nexchange = \"{exchange}\"\n"
        )
        .as_bytes(),
    )?;

    let human = format!(
        "created the store of a new node of cluster {id} in {dir}\nidentity {identity}\n\
         Copy {file} to the machine with the CA key, and run there\n  quorate node enroll --from identity.toml --dir CA_DIR\n\
         Then copy the files that it writes into {dir}. They include the node's TLS key; with `quorate setup node --join` instead, no secret travels.",
        dir = args.dir.display(),
        file = file.display(),
    );
    let json = json!({"dir": args.dir, "file": file, "identity": identity});
    Ok(Reply::new(human, json))
}

/// The role of a new store.
#[derive(Clone, Copy, Debug)]
pub enum StoreKind {
    /// A founding node, which accepts the first policy.
    Founding,
    /// A node that joins later. Its history must contain this policy version; otherwise the keys of
    /// retired nodes could vouch for a false one.
    Joining(PolicyHash),
}

/// Creates a node's store in `dir`, sealed with a new key file next to it.
pub fn make_store(
    dir: &Path,
    cluster_id: &ClusterId,
    kind: StoreKind,
) -> Result<PublicIdentity, Fail> {
    let store_key = dir.join("store.key");
    seed::write_key(&store_key, &seed::generate_key()?)?;
    let store = dir.join("node.db");
    let unlock = Unlock::KeyFile(store_key);
    match kind {
        StoreKind::Founding => create_store(&store, &unlock, cluster_id),
        StoreKind::Joining(anchor) => {
            create_joining_store(&store, &unlock, cluster_id, Some(anchor))
        }
    }
    .map_err(|e| Fail::failed(format_args!("store {}: {e}", store.display())))
}
