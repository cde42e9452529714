//! Encodes `Transaction.raw` (java-tron, `core/Tron.proto`) and TRC-20 calls.

use alloy_primitives::U256;
use alloy_sol_types::{SolCall as _, sol};
use prost::Message;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, token_address},
    payload::TransferIntent,
};
use sha2::{Digest as _, Sha256};

use crate::driver::{Digest, Job};

/// The first byte of every address.
const PREFIX: u8 = 0x41;
pub(super) const TRANSFER_CONTRACT: ContractType =
    ContractType { number: 1, name: "TransferContract" };
pub(super) const TRIGGER_SMART_CONTRACT: ContractType =
    ContractType { number: 31, name: "TriggerSmartContract" };

/// The type of a transaction.
pub(super) struct ContractType {
    number: i32,
    pub(super) name: &'static str,
}

sol! {
    function transfer(address to, uint256 amount);
    function balanceOf(address owner);
    function decimals();
    event Transfer(address indexed from, address indexed to, uint256 amount);
}

/// The 20 bytes of an account or contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TronAddress(pub(super) alloy_primitives::Address);

#[derive(Message)]
struct RawTransaction {
    #[prost(bytes, tag = "1")]
    ref_block_bytes: Vec<u8>,
    #[prost(bytes, tag = "4")]
    ref_block_hash: Vec<u8>,
    #[prost(uint64, tag = "8")]
    expiration: u64,
    #[prost(string, tag = "10")]
    memo: String,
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
    kind: i32,
    #[prost(message, optional, tag = "2")]
    parameter: Option<Any>,
}

#[derive(Message)]
struct Any {
    #[prost(string, tag = "1")]
    type_url: String,
    #[prost(bytes, tag = "2")]
    value: Vec<u8>,
}

/// `TransferContract` and `TriggerSmartContract`, which number their fields alike.
#[derive(Message)]
struct Payment {
    #[prost(bytes, tag = "1")]
    owner: Vec<u8>,
    #[prost(bytes, tag = "2")]
    destination: Vec<u8>,
    #[prost(int64, tag = "3")]
    sun: i64,
    #[prost(bytes, tag = "4")]
    data: Vec<u8>,
}

/// The fields of a transaction that its transfer does not fix.
#[derive(Clone, Copy, Debug)]
pub(super) struct Envelope {
    /// The id of a solidified block, which starts with its number.
    pub(super) reference_block: [u8; 32],
    pub(super) timestamp_ms: u64,
    pub(super) expiration_ms: u64,
    pub(super) fee_limit: u64,
}

/// The one transaction of a round.
#[derive(Clone, Copy, Debug)]
pub(super) struct RoundTransaction<'a> {
    pub(super) bytes: &'a [u8],
    pub(super) id: Digest,
    pub(super) expiration_ms: u64,
    pub(super) fee_limit: u64,
}

impl TronAddress {
    pub(super) fn of(address: Address) -> Option<Self> {
        Self::from_bytes(&::bitcoin::base58::decode_check(&address.to_string()).ok()?)
    }

    /// Reads the notation of the HTTP API.
    pub(super) fn from_hex(text: &str) -> Option<Self> {
        Self::from_bytes(&hex::decode(text).ok()?)
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        bytes.strip_prefix(&[PREFIX])?.try_into().ok().map(Self)
    }

    pub(super) fn of_token(asset: Asset) -> Option<Self> {
        token_address(asset).and_then(Self::of)
    }

    /// Returns `None` in a build without Tron.
    pub(super) fn to_address(self) -> Option<Address> {
        Address::parse(&::bitcoin::base58::encode_check(&self.to_bytes())).ok()
    }

    fn to_bytes(self) -> Vec<u8> {
        [&[PREFIX], self.0.as_slice()].concat()
    }

    /// Returns the notation of the HTTP API.
    pub(super) fn to_hex(self) -> String {
        hex::encode(self.to_bytes())
    }
}

pub(super) fn transfer_call(to: TronAddress, amount: Amount) -> Vec<u8> {
    transferCall { to: to.0, amount: U256::from_be_bytes(amount.to_be_bytes()) }.abi_encode()
}

pub(super) fn balance_call(owner: TronAddress) -> Vec<u8> {
    balanceOfCall { owner: owner.0 }.abi_encode()
}

pub(super) fn decimals_call() -> Vec<u8> {
    decimalsCall {}.abi_encode()
}

pub(super) fn id_of(raw: &[u8]) -> Digest {
    Sha256::digest(raw).into()
}

/// Returns `None` if the recipient or the amount is impossible on Tron.
pub(super) fn encode(
    sender: TronAddress,
    transfer: &TransferIntent,
    envelope: Envelope,
) -> Option<Vec<u8>> {
    let recipient = TronAddress::of(transfer.recipient)?;
    let (contract_type, destination, sun, data) = match transfer.asset {
        Asset::Native => {
            (TRANSFER_CONTRACT, recipient, transfer.amount.to_u64()?.try_into().ok()?, Vec::new())
        }
        token => {
            let call = transfer_call(recipient, transfer.amount);
            (TRIGGER_SMART_CONTRACT, TronAddress::of_token(token)?, 0, call)
        }
    };

    let payment =
        Payment { owner: sender.to_bytes(), destination: destination.to_bytes(), sun, data };
    let type_url = format!("type.googleapis.com/protocol.{}", contract_type.name);
    let parameter = Some(Any { type_url, value: payment.encode_to_vec() });

    let raw = RawTransaction {
        ref_block_bytes: envelope.reference_block.get(6..8)?.to_vec(),
        ref_block_hash: envelope.reference_block.get(8..16)?.to_vec(),
        expiration: envelope.expiration_ms,
        memo: transfer.memo.clone(),
        contract: Some(Contract { kind: contract_type.number, parameter }),
        timestamp: envelope.timestamp_ms,
        fee_limit: envelope.fee_limit,
    };
    Some(raw.encode_to_vec())
}

impl<'a> RoundTransaction<'a> {
    /// Returns the attempt whose hash is the job's conflict key.
    pub(super) fn of(job: &'a Job) -> Option<Self> {
        let id = job.conflict_key?;
        let bytes =
            &job.attempts.iter().find(|attempt| id_of(&attempt.transaction) == id)?.transaction;
        let raw = RawTransaction::decode(bytes.as_slice()).ok()?;
        Some(Self { bytes, id, expiration_ms: raw.expiration, fee_limit: raw.fee_limit })
    }
}
