//! Tron's messages as prost reads them, for comparison with the policy crate's own reader.

use prost::Message;

#[derive(Message)]
pub struct Raw {
    #[prost(bytes, tag = "1")]
    pub ref_block_bytes: Vec<u8>,
    #[prost(bytes, tag = "4")]
    pub ref_block_hash: Vec<u8>,
    #[prost(int64, tag = "8")]
    pub expiration: i64,
    #[prost(bytes, tag = "10")]
    pub data: Vec<u8>,
    #[prost(message, optional, tag = "11")]
    pub contract: Option<Contract>,
    #[prost(int64, tag = "14")]
    pub timestamp: i64,
    #[prost(int64, tag = "18")]
    pub fee_limit: i64,
}

#[derive(Message)]
pub struct Contract {
    #[prost(int32, tag = "1")]
    pub contract_type: i32,
    #[prost(message, optional, tag = "2")]
    pub parameter: Option<Any>,
}

#[derive(Message)]
pub struct Any {
    #[prost(string, tag = "1")]
    pub type_url: String,
    #[prost(bytes, tag = "2")]
    pub value: Vec<u8>,
}

#[derive(Message)]
pub struct TransferContract {
    #[prost(bytes, tag = "1")]
    pub owner_address: Vec<u8>,
    #[prost(bytes, tag = "2")]
    pub to_address: Vec<u8>,
    #[prost(int64, tag = "3")]
    pub amount: i64,
}

/// It omits the fields that send coins with a call, so [`canonical`] refuses those.
#[derive(Message)]
pub struct TriggerSmartContract {
    #[prost(bytes, tag = "1")]
    pub owner_address: Vec<u8>,
    #[prost(bytes, tag = "2")]
    pub contract_address: Vec<u8>,
    #[prost(bytes, tag = "4")]
    pub data: Vec<u8>,
}

/// Decodes a message.
///
/// # Panics
/// If it does not encode to the same bytes.
#[must_use]
pub fn canonical<T: Message + Default>(bytes: &[u8]) -> T {
    let message = T::decode(bytes).expect("valid protobuf");
    assert_eq!(message.encode_to_vec(), bytes);
    message
}
