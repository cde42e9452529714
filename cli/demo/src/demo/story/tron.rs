//! USDT on Tron, in builds that have the family.

use prost::Message;
use quorate_founding::sample::{SampleAsset, SampleWallet};
use quorate_node_cli::clock::now_ms;
use quorate_policy::chain::Chain;

use super::{APPROVAL_DELAY, Story};
use crate::{DemoError, Result, local::Key, transactions::erc20_transfer};

pub(super) const CHAIN: &str = "tron:nile";
pub(super) const WALLET: &str = "tron-hot";
/// Tether's contract on the main network.
const USDT: &str = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t";
/// One TRX or one USDT in base units.
const UNIT: u64 = 1_000_000;
/// On the allow-list.
const EXCHANGE: [u8; 20] = [0xee; 20];
const ADDRESS_PREFIX: u8 = 0x41;
const TRIGGER_SMART_CONTRACT: i32 = 31;
const LIFETIME_MS: u64 = 3_600_000;

/// `Transaction.raw`.
#[derive(Message)]
struct RawTransaction {
    #[prost(bytes, tag = "1")]
    ref_block_bytes: Vec<u8>,
    #[prost(bytes, tag = "4")]
    ref_block_hash: Vec<u8>,
    #[prost(uint64, tag = "8")]
    expiration: u64,
    #[prost(message, optional, tag = "11")]
    contract: Option<Contract>,
    #[prost(uint64, tag = "14")]
    timestamp: u64,
    #[prost(uint64, tag = "18")]
    fee_limit: u64,
}

#[derive(Message)]
struct Contract {
    #[prost(int32, tag = "1")]
    contract_type: i32,
    #[prost(message, optional, tag = "2")]
    parameter: Option<Parameter>,
}

/// An `Any` that holds a call.
#[derive(Message)]
struct Parameter {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(message, optional, tag = "2")]
    value: Option<TriggerSmartContract>,
}

#[derive(Message)]
struct TriggerSmartContract {
    #[prost(bytes, tag = "1")]
    owner_address: Vec<u8>,
    #[prost(bytes, tag = "2")]
    contract_address: Vec<u8>,
    #[prost(bytes, tag = "4")]
    data: Vec<u8>,
}

pub(super) fn is_supported() -> bool {
    Chain::parse(CHAIN).is_ok()
}

pub(super) fn usdt() -> String {
    format!("trc20:{USDT}")
}

pub(super) fn wallet(key: &Key) -> SampleWallet {
    let exchange = bitcoin::base58::encode_check(&[&[ADDRESS_PREFIX][..], &EXCHANGE].concat());
    SampleWallet {
        id: WALLET.to_owned(),
        key_id: key.id,
        // A policy may not use the Ethereum wallet's key on Tron.
        path: "m/195/0".to_owned(),
        chain: CHAIN.to_owned(),
        kinds: vec!["transfer", "trc20_transfer"],
        max_fee: 50 * UNIT,
        addresses: vec![("exchange".to_owned(), exchange)],
        assets: vec![
            SampleAsset { name: "native".to_owned(), daily: 5_000 * UNIT, large: 1_000 * UNIT },
            SampleAsset { name: usdt(), daily: 50_000 * UNIT, large: 1_000 * UNIT },
        ],
        lock: format!("{}s", APPROVAL_DELAY.as_secs()),
        window: "24h".to_owned(),
    }
}

/// Builds a USDT transfer to the exchange. No network has its reference block.
fn usdt_transfer(from: &str, amount: u64) -> Result<Vec<u8>> {
    let decode = |address| bitcoin::base58::decode_check(address).map_err(DemoError::failed);
    let value = Some(TriggerSmartContract {
        owner_address: decode(from)?,
        contract_address: decode(USDT)?,
        data: erc20_transfer(EXCHANGE, amount),
    });
    let type_url = "type.googleapis.com/protocol.TriggerSmartContract".to_owned();
    let parameter = Some(Parameter { type_url, value });
    let timestamp = now_ms()?;
    let raw = RawTransaction {
        ref_block_bytes: vec![1; 2],
        ref_block_hash: vec![1; 8],
        expiration: timestamp.saturating_add(LIFETIME_MS),
        contract: Some(Contract { contract_type: TRIGGER_SMART_CONTRACT, parameter }),
        timestamp,
        fee_limit: 30 * UNIT,
    };
    Ok(raw.encode_to_vec())
}

impl Story<'_> {
    pub(super) async fn usdt_on_tron(&mut self) -> Result<()> {
        self.report.title("250 USDT on Tron needs no approval (TRC-20 transfer)");
        let raw = usdt_transfer(&self.client.wallet(WALLET).await?.address, 250 * UNIT)?;
        self.pay("tron-usdt", WALLET, raw).await?;
        self.report.summary("250 USDT on Tron: signed");
        Ok(())
    }
}
