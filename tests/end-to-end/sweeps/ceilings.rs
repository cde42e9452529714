//! A sweeper keeps a hot wallet below its ceiling.

use cli::people;
use quorate_client::{TransferState, TransferStatus};
use quorate_demo::demo::chain::ChainCluster;
use quorate_policy::chain::Address;
use quorate_testkit::edit::EditText as _;
use serde_json::json;

use super::{evm::ETHER, number};
use crate::{chain_services::start_chain_cluster, verbs::run_ok, world::stopped_cluster};

const fn is_mined(status: &TransferStatus) -> bool {
    matches!(status.state, TransferState::Included | TransferState::Final)
}

/// The wallet holds 1,000 ETH, and its daily limit is 100 ETH.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_to_the_vault_exceeds_the_daily_limit_and_withdrawals_go_on() {
    let (cluster, _dir) = stopped_cluster();
    let root = cluster.layout().root().to_owned();
    let key = people::generate_key().expect("a key");
    people::write_key(&root.join("sweeper.key"), &key).expect("written");

    let vault = Address::Ethereum([0xc0; 20]).to_string();
    let sweeper = format!(
        "\n[[machine]]\nid = 'sweeper'\nkey = '{}'\n[[rule]]\nid = 'to-vault'\neffect = 'allow'\n\
         match = {{ wallet = 'eth-hot', kind = 'transfer', to = ['{vault}'], initiator = 'sweeper' }}\n\
         limits = [{{ scope = 'wallet', window = '24h', asset = 'native', max = '100 ETH' }}]\n",
        hex::encode(key.verifying_key().to_bytes())
    );
    let edit = |text: String| {
        let anchor = "max_replacement_fee = \"0.01 ETH\"";
        text.edit(anchor, &format!("{anchor}\nvaults = ['{vault}']")) + &sweeper
    };
    let Some(chain) = start_chain_cluster(cluster, edit).await else { return };

    // Three quarters of the ceiling stay.
    let sweep = "transfer sweep --ceiling 400~ETH --initiator sweeper --initiator-key sweeper.key";
    let pass = run_ok(&root, sweep);
    let moved = &pass["sweeps"][0];
    assert_eq!(moved["vault"], vault.as_str(), "{pass}");
    assert_eq!(number(&moved["amount"]), 700 * ETHER);

    let id = moved["transfer_id"].as_str().expect("an id").parse().expect("hex");
    chain.wait_until(id, is_mined).await.expect("the move");
    let stored = chain.anvil.call("eth_getBalance", json!([vault, "latest"])).await;
    assert_eq!(stored.expect("anvil"), format!("{:#x}", 700 * ETHER));
    assert_eq!(run_ok(&root, sweep)["sweeps"], json!([]));

    let withdrawal = chain.send(&ChainCluster::withdrawal("0.5 ETH", 1, "wd-1")).await;
    chain.wait_until(withdrawal.expect("a transfer"), is_mined).await.expect("the withdrawal");
}
