//! Validates released transactions with Bitcoin's consensus code and a real Ethereum node on
//! loopback.

use bitcoin::{Psbt, Transaction, TxOut, consensus};
use bitcoinconsensus::{Utxo, VERIFY_ALL_PRE_TAPROOT, VERIFY_TAPROOT, verify_with_flags};
use quorate_demo::local::anvil::Anvil;
use serde_json::json;

use crate::world::poll;

/// Verifies every input of the signed transaction with Bitcoin's consensus code, against the
/// outputs that the PSBT spends.
pub(crate) fn bitcoin_accepts(psbt: &[u8], signed: &[u8]) {
    let psbt = Psbt::deserialize(psbt).expect("a psbt");
    let tx: Transaction = consensus::deserialize(signed).expect("a transaction");
    assert_eq!(
        tx.compute_txid(),
        psbt.unsigned_tx.compute_txid(),
        "the signed transaction must be the requested one"
    );
    let spent: Vec<TxOut> = psbt
        .iter_funding_utxos()
        .map(|output| output.expect("what each input spends").clone())
        .collect();
    let verdict = |signed: &[u8]| {
        let utxos: Vec<Utxo> = spent
            .iter()
            .map(|output| Utxo {
                script_pubkey: output.script_pubkey.as_bytes().as_ptr(),
                script_pubkey_len: u32::try_from(output.script_pubkey.len()).expect("short"),
                value: i64::try_from(output.value.to_sat()).expect("coins"),
            })
            .collect();
        spent.iter().enumerate().all(|(index, output)| {
            let script = output.script_pubkey.as_bytes();
            let (value, flags) = (output.value.to_sat(), VERIFY_ALL_PRE_TAPROOT | VERIFY_TAPROOT);
            verify_with_flags(script, value, signed, Some(&utxos), index, flags).is_ok()
        })
    };
    assert!(verdict(signed), "bitcoin's consensus code accepts it");
    let mut other = tx;
    other.output[0].value = bitcoin::Amount::from_sat(other.output[0].value.to_sat() - 1);
    assert!(!verdict(&consensus::serialize(&other)), "a changed amount must be rejected");
}

/// Sends a signed transaction, and asserts that it is mined without error and from this account.
pub(crate) async fn anvil_mines(anvil: &Anvil, signed: &[u8], from: &str) {
    let raw = format!("0x{}", hex::encode(signed));
    let hash = anvil.call("eth_sendRawTransaction", json!([raw])).await.expect("accepted");
    let read =
        async || anvil.call("eth_getTransactionReceipt", json!([hash])).await.expect("anvil");
    let receipt = poll(read, |receipt| !receipt.is_null()).await;

    assert_eq!(receipt["status"], "0x1", "{receipt}");
    let sender = receipt["from"].as_str().expect("a sender");
    assert_eq!(sender.to_lowercase(), from.to_lowercase());
}
