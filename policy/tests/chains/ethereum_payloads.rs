//! Builds EVM payloads with alloy's encoders.

use alloy_consensus::{SignableTransaction as _, TxEip1559, TxEip7702};
use alloy_dyn_abi::DynSolValue;
use alloy_primitives::{B256, TxKind, U256, hex, keccak256};
use alloy_rlp::{Decodable as _, Encodable as _};
use quorate_policy::chain::Chain;
use quorate_policy::transaction::{RootKey, Scheme, Task, decode};

pub(crate) const COLLECTION: [u8; 20] = [0xc0; 20];
pub(crate) const DEPOSITS: [u8; 20] = hex!("00000000219ab540356cBB839Cbe05303d7705Fa");
pub(crate) const EXITS: [u8; 20] = hex!("00000961Ef480Eb55e80D19ad83579A64c007002");
pub(crate) const CONSOLIDATIONS: [u8; 20] = hex!("0000BBdDc7CE488642fb579F8B00f3a590007251");
pub(crate) const WETH: [u8; 20] = hex!("C02aaA39b223FE8D0A0e5C4F27eAD9083C756Cc2");
pub(crate) const CELO: [u8; 20] = hex!("471EcE3750Da237f93B8E339c536989b8978a438");
/// The address of [`keys`].
pub(crate) const SENDER: [u8; 20] = hex!("9d8A62f656a8d1615C1294fd71e9CFb3E4855A4F");
pub(crate) const ETHER: u128 = 1_000_000_000_000_000_000;

/// The secret key of EIP-155's example is this byte, repeated.
pub(crate) const SECRET: u8 = 0x46;

fn secret(byte: u8) -> k256::ecdsa::SigningKey {
    k256::ecdsa::SigningKey::from_slice(&[byte; 32]).unwrap()
}

pub(crate) fn keys() -> RootKey {
    let public_key = secret(SECRET).verifying_key().to_sec1_point(true).as_bytes().to_vec();
    RootKey { scheme: Scheme::Ecdsa, public_key }
}

/// Signs the Keccak-256 hash of a message with a repeated byte as the secret key.
pub(crate) fn signer(byte: u8) -> impl Fn(&Task) -> Vec<u8> {
    move |task| {
        let (both, id) = secret(byte).sign_prehash_recoverable(keccak256(&task.message).as_slice());
        [both.to_bytes().as_slice(), &[id.to_byte()]].concat()
    }
}

pub(crate) fn account(bytes: [u8; 20]) -> DynSolValue {
    DynSolValue::Address(bytes.into())
}

pub(crate) fn uint(number: u128) -> DynSolValue {
    DynSolValue::Uint(U256::from(number), 256)
}

pub(crate) fn bytes(bytes: &[u8]) -> DynSolValue {
    DynSolValue::Bytes(bytes.to_vec())
}

pub(crate) fn calldata(signature: &str, arguments: &[DynSolValue]) -> Vec<u8> {
    let encoded = DynSolValue::Tuple(arguments.to_vec()).abi_encode_params();
    [&keccak256(signature)[..4], &encoded].concat()
}

/// A transaction whose fee is at most 3,000,000 wei.
pub(crate) fn draft(chain_id: u64, to: TxKind, value: u128, data: &[u8]) -> TxEip1559 {
    TxEip1559 {
        chain_id,
        nonce: 7,
        gas_limit: 100_000,
        max_fee_per_gas: 30,
        max_priority_fee_per_gas: 2,
        to,
        value: U256::from(value),
        input: data.to_vec().into(),
        ..TxEip1559::default()
    }
}

pub(crate) fn call(chain_id: u64, to: [u8; 20], value: u128, data: &[u8]) -> Vec<u8> {
    draft(chain_id, TxKind::Call(to.into()), value, data).encoded_for_signing()
}

pub(crate) fn token_transfer(to: [u8; 20], amount: u128) -> Vec<u8> {
    calldata("transfer(address,uint256)", &[account(to), uint(amount)])
}

pub(crate) fn erc721(to: [u8; 20], id: u128) -> Vec<u8> {
    calldata("safeTransferFrom(address,address,uint256)", &[account(SENDER), account(to), uint(id)])
}

pub(crate) fn erc1155_batch(to: [u8; 20], ids: &[u128], amounts: &[u128], data: &[u8]) -> Vec<u8> {
    let list = |numbers: &[u128]| DynSolValue::Array(numbers.iter().copied().map(uint).collect());
    calldata(
        "safeBatchTransferFrom(address,address,uint256[],uint256[],bytes)",
        &[account(SENDER), account(to), list(ids), list(amounts), bytes(data)],
    )
}

/// A staking deposit whose withdrawal credentials have this type and end in this address.
pub(crate) fn deposit(kind: u8, withdrawal: [u8; 20]) -> Vec<u8> {
    let credentials = [&[kind][..], &[0; 11], &withdrawal].concat();
    let root = DynSolValue::FixedBytes(B256::repeat_byte(3), 32);
    let arguments = [bytes(&[0xa1; 48]), bytes(&credentials), bytes(&[0xb2; 96]), root];
    calldata("deposit(bytes,bytes,bytes,bytes32)", &arguments)
}

/// An EIP-7702 transaction on chain 1 with one authorisation of `code`, for `chain_id`.
pub(crate) fn delegating(
    chain_id: u64,
    code: [u8; 20],
    sign: &dyn Fn(&Task) -> Vec<u8>,
) -> TxEip7702 {
    let list = |payload: Vec<u8>| {
        let mut out = Vec::new();
        alloy_rlp::Header { list: true, payload_length: payload.len() }.encode(&mut out);
        [out, payload].concat()
    };
    let mut fields = Vec::new();
    chain_id.encode(&mut fields);
    code.encode(&mut fields);
    3_u64.encode(&mut fields);
    // Only a decoder constructs tasks.
    let any = decode(Chain::Ethereum(1), &call(1, code, 0, &[]), &keys(), &[]);
    let mut task = any.unwrap().tasks.remove(0);
    task.message = [vec![5], list(fields.clone())].concat();
    let signature = sign(&task);
    signature[64].encode(&mut fields);
    U256::from_be_slice(&signature[..32]).encode(&mut fields);
    U256::from_be_slice(&signature[32..64]).encode(&mut fields);
    TxEip7702 {
        chain_id: 1,
        nonce: 7,
        gas_limit: 100_000,
        max_fee_per_gas: 30,
        max_priority_fee_per_gas: 2,
        to: [0xde; 20].into(),
        authorization_list: Vec::decode(&mut list(list(fields)).as_slice()).unwrap(),
        ..TxEip7702::default()
    }
}

/// Wraps a call in `execTransaction` of a Safe.
pub(crate) fn through_safe(to: [u8; 20], operation: u128, data: &[u8]) -> Vec<u8> {
    let (zero, nobody) = (|| uint(0), || account([0; 20]));
    let call = [account(to), zero(), bytes(data), uint(operation)];
    let rest = [zero(), zero(), zero(), nobody(), nobody(), bytes(&[1; 65])];
    calldata(
        "execTransaction(address,uint256,bytes,uint8,uint256,uint256,uint256,address,address,bytes)",
        &[&call[..], &rest].concat(),
    )
}

/// Has a Safe make calls without a value through `MultiSendCallOnly`.
pub(crate) fn safe_batch(calls: impl Iterator<Item = ([u8; 20], Vec<u8>)>) -> Vec<u8> {
    let packed = calls.flat_map(|(to, data)| {
        [&[0][..], &to, &[0; 32], &U256::from(data.len()).to_be_bytes::<32>(), &data].concat()
    });
    let batch = calldata("multiSend(bytes)", &[bytes(&packed.collect::<Vec<u8>>())]);
    through_safe(hex!("9641d764fc13c8B624c04430C7356C1C7C8102e2"), 1, &batch)
}
