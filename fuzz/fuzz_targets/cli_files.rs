//! Files that the CLI gets from other hosts and tools: cluster state for offline signing, Solana
//! nonce accounts, request archives and incident bundles. The first byte selects the reader.
//!
//! A state is of the chosen cluster, only a genuine entry is proven and none is dropped, and a
//! manifest lists exactly the bundle's files.
#![no_main]

use std::{fs, sync::LazyLock};

use cli::fuzzing;
use libfuzzer_sys::fuzz_target;
use prost::Message as _;
use quorate_audit::{Proof, Proven, Trust};
use quorate_client::RequestId;
use quorate_core::identity::IdentityKey;
use quorate_evidence::incident::{bundle::BundleMetadata, entries, manifest::Manifest};
use quorate_evidence::receipt::archive;
use quorate_fuzz::files;
use quorate_policy::document::{Document, PolicyHash};
use quorate_policy::solana::NonceAccount;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

/// The cluster of `seeds/tables-policy.toml`.
const CLUSTER: &str = "c-39316bad40";

/// The nodes of `seeds/log`, and the only entry of that log whose proof is among the seeds.
static LOG: LazyLock<(Trust, Proven)> = LazyLock::new(|| {
    let identity = |node: u8| *IdentityKey::from_seed([node; 32].into()).public().as_bytes();
    let trust = Trust::new("c-01", [1, 2].map(|node| (node.into(), identity(node))));
    let proof: Proof = include_str!("../corpus/audit_log/proof")[1..].parse().expect("a proof");
    let proven = proof.verify(&trust).expect("a genuine proof");
    (trust, proven)
});

fuzz_target!(|bytes: &[u8]| {
    let Some((reader, bytes)) = bytes.split_first() else { return };
    let checks =
        [check_state, check_nonce, check_archive, check_entries, check_about, check_manifest];
    checks[usize::from(*reader) % checks.len()](bytes);
});

fn check_state(bytes: &[u8]) {
    let Ok(state) = fuzzing::read_state(files::temporary(bytes).path(), CLUSTER) else { return };
    assert_eq!(state.cluster.as_ref().expect("a cluster").cluster_id, CLUSTER);
    if let Some(decoded) = fuzzing::decode_state(bytes) {
        return assert_eq!(decoded.encoded_len(), state.encoded_len());
    }
    let policy = state.policy.expect("a policy");
    let document = Document::parse(&policy.document).expect("a valid policy");
    assert_eq!((document.cluster_id().as_str(), document.version()), (CLUSTER, policy.version));
    assert_eq!(policy.hash[..], PolicyHash::of(&policy.document).as_bytes()[..]);
}

fn check_nonce(bytes: &[u8]) {
    let raw = NonceAccount::parse(bytes).ok();
    assert_eq!(raw.is_some(), bytes.len() == 80 && bytes.starts_with(&[1, 0, 0, 0, 1, 0, 0, 0]));
    let read = |bytes: &[u8]| fuzzing::read_nonce_account(files::temporary(bytes).path()).ok();
    let found = read(bytes);
    if let Some(nonce) = raw {
        assert_eq!(nonce.authority.to_string(), bs58::encode(&bytes[8..40]).into_string());
        assert_eq!(nonce.value, bytes[40..72]);
        let json = serde_json::json!({"data": bs58::encode(bytes).into_string()});
        assert_eq!([found, read(json.to_string().as_bytes())], [raw; 2]);
    }
}

fn check_archive(bytes: &[u8]) {
    let (file, id) = (files::temporary(bytes), RequestId::from_bytes([0x11; 32]));
    let Ok(Some(request)) = archive::find(&[file.path().to_owned()], id) else { return };
    let signed_tx = request.signed_tx();
    // A line may also be an array, or have an unknown field that is no valid `Value`.
    let may_match = |line: &str| match serde_json::from_str(line) {
        Ok(line @ Value::Object(_)) => {
            line["request_id"] == id.to_string() && line["signed_tx"] == hex::encode(signed_tx)
        }
        _ => line.contains(&id.to_string()),
    };
    assert!(String::from_utf8_lossy(bytes).lines().any(may_match));
}

fn bundle_with(name: &str, bytes: &[u8]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    fs::create_dir(folder.path().join("logs")).expect("a folder");
    fs::write(folder.path().join(name), bytes).expect("a file");
    folder
}

fn check_entries(bytes: &[u8]) {
    let ((trust, genuine), mut count) = (&*LOG, 0);
    let bundle = bundle_with("logs/node-1.jsonl", bytes);
    let read = entries::read(bundle.path(), trust, |found| {
        if found.is_proven {
            assert_eq!((&found.origin, found.index), (&genuine.origin, genuine.record.index));
            assert_eq!(found.entry, genuine.record.entry);
        }
        count += 1;
        Ok(())
    });
    assert!(read.is_err() || count == String::from_utf8_lossy(bytes).lines().count());
}

fn check_about(bytes: &[u8]) {
    if let Ok(about) = BundleMetadata::read(bundle_with("bundle.json", bytes).path()) {
        assert_eq!(
            serde_json::to_value(about).expect("JSON")["format"],
            "quorate/incident-bundle/v1"
        );
    }
}

fn check_manifest(bytes: &[u8]) {
    let folder = bundle_with("SHA256SUMS", bytes);
    let genuine = ["logs/a", "tasks.txt"].map(|name| {
        fs::write(folder.path().join(name), "").expect("a file");
        format!("{}  {name}", hex::encode(Sha256::digest("")))
    });
    let text = String::from_utf8_lossy(bytes);
    let mut lines = Vec::from_iter(text.lines());
    lines.sort_unstable();
    assert_eq!(Manifest::check(folder.path()).is_ok(), lines == genuine);
}
