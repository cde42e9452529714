//! The names of wallets, assets and states in what people read beside signed data.

use std::{assert_matches, fs, path::Path};

use prost::Message as _;
use quorate_client::connect::ClusterState;

use crate::{
    transfer_commands::{Backend, text},
    verbs::{run, text_of},
};

const STATE_HEADER: &[u8] = b"quorate/v1 cluster state\n";

/// Returns what an offline approver sees after `change` has edited the exported state.
fn shown_offline(root: &Path, id: &str, change: impl Fn(&mut ClusterState)) -> String {
    let bytes = fs::read(root.join("request.state")).expect("the state");
    let mut state = ClusterState::decode(&bytes[STATE_HEADER.len()..]).expect("a state");
    change(&mut state);
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = [STATE_HEADER, &state.encode_to_vec()].concat();
    fs::write(dir.path().join("state"), file).expect("written");
    for (from, to) in [("cluster.toml", "cluster.toml"), ("people/alice.key", "key")] {
        fs::copy(root.join(from), dir.path().join(to)).expect("a copy");
    }
    let signer = "--person alice --credential key --signing-key key --yes";
    text_of(dir.path(), &format!("approve {id} --state state --out approval {signer}"), 0)
}

#[tokio::test(flavor = "multi_thread")]
async fn approvers_and_auditors_see_the_names_that_the_nodes_confirm() {
    let Some(backend) = Backend::start().await else { return };
    let root = backend.chain.cluster.layout().root();
    approval_screen(&backend, root).await;
    waiting_transfer(&backend, root);
    reserves(&backend, root);
}

async fn approval_screen(backend: &Backend, root: &Path) {
    let hot = backend.chain.client.wallet("eth-hot").await.expect("a wallet").address;
    let send = format!("transfer --wallet deposits --amount 2_USDC --to {hot} --until approved");
    let id = backend.run(&send, 0)["transfer_id"].clone();
    text_of(root, &format!("request export {} --out request.state", text(&id)), 0);
    let wallet = format!("{hot} belongs to this cluster's wallet eth-hot");
    let token = format!("erc20:{} is USDC, with 6 decimals", backend.chain.token);

    let shown = shown_offline(root, text(&id), |_| ());
    for name in [&wallet, &token, "\"coins\" means ETH"] {
        assert!(shown.contains(name), "{shown}");
    }
    let shown = shown_offline(root, text(&id), |state| {
        state.cluster.as_mut().expect("the nodes").nodes.truncate(1);
    });
    assert!(!shown.contains(&wallet) && shown.contains(&token), "{shown}");
    // The nodes signed no summary under a policy that the coordinator made up.
    let shown = shown_offline(root, text(&id), |state| {
        let policy = state.policy.as_mut().expect("a policy");
        let forged = String::from_utf8_lossy(&policy.document).replace("eth-hot", "eth-own");
        let hash = quorate_policy::document::PolicyHash::of(forged.as_bytes());
        (policy.hash, policy.document) = (hash.as_bytes().to_vec().into(), forged.into());
    });
    assert!(!shown.contains("belongs to") && !shown.contains(&token), "{shown}");
}

fn waiting_transfer(backend: &Backend, root: &Path) {
    let to = quorate_demo::demo::chain::ChainCluster::customer(2);
    let send = format!("transfer --wallet eth-hot --amount 15000_USDC --to {to} --wait 0");
    let waiting = backend.run(&send, 5);
    assert!(text(&waiting["detail"]).starts_with("Not ready to sign: "), "{waiting}");
    let id = text(&waiting["transfer_id"]);
    let report = text_of(root, "risk replay --wallet eth-hot", 0);
    assert!(report.contains(&format!("  waiting  {id}")), "{report}");
    let flagged = &backend.run("risk replay --wallet eth-hot", 0)["flagged"][0];
    assert_eq!([&flagged["state"], &flagged["transfer_state"]], ["announced", "waiting"]);
}

fn reserves(backend: &Backend, root: &Path) {
    let (url, token) = (backend.chain.anvil.url(), &backend.chain.token);
    let prove = format!(
        "audit reserves prove --challenge audit-7 --wallet eth-hot --rpc {url} --initiator backend --initiator-key client/initiator.key"
    );
    let hurried = run(root, &format!("{prove} --out hurried.json --wait 0"));
    assert_matches!(hurried.status.code(), Some(0 | 5), "{hurried:?}");
    let is_named =
        |said: &str| said.contains(" ETH\n") && said.contains(&format!(" USDC (erc20:{token})"));
    let said = text_of(root, &format!("{prove} --out proof.json"), 0);
    assert!(is_named(&said), "{said}");
    let verify = "audit reserves verify proof.json --challenge audit-7 --signatures-only";
    assert!(text_of(root, verify, 0).contains("base units of erc20:"));
    fs::write(root.join("own.toml"), text(&backend.run("policy show", 0)["document"]))
        .expect("a file");
    let said = text_of(root, &format!("{verify} --policy own.toml"), 0);
    assert!(is_named(&said), "{said}");
    text_of(root, &format!("{verify} --policy cluster.toml"), 3);
}
