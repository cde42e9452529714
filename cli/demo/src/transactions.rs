//! Unsigned transactions for the demo and the benchmark, as a wallet backend would build them.

pub mod solana;

use alloy_consensus::{SignableTransaction as _, TxEip1559};
use alloy_primitives::{Address as EthereumAddress, Bytes, TxKind, U256};
use bitcoin::{
    Amount, OutPoint, Psbt, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Txid, XOnlyPublicKey,
    absolute,
    bip32::{ChildNumber, Fingerprint, KeySource},
    hashes::Hash as _,
    psbt::Input,
    transaction::Version,
};
use quorate_client::{Error, Fix, keys};
use quorate_policy::chain::{Address, BitcoinAddress};

use crate::{DemoError, Result};

/// One gwei in wei.
const GWEI: u128 = 1_000_000_000;
const DEFAULT_PRICE_GWEI: u64 = 20;
/// Gas used by a plain transfer to an existing account. Under EIP-8037, a new one needs more.
pub const TRANSFER_GAS: u64 = 21_000;
/// Gas limit for a token transfer.
pub const TOKEN_GAS: u64 = 90_000;

/// The signing payload of an EIP-1559 transaction.
#[must_use]
pub fn ethereum(
    chain_id: u64,
    nonce: u64,
    gas_limit: u64,
    to: [u8; 20],
    value: u64,
    data: Vec<u8>,
) -> Vec<u8> {
    ethereum_at(DEFAULT_PRICE_GWEI, chain_id, nonce, gas_limit, to, value, data)
}

/// Like [`ethereum`], with the gas price given in gwei. Ethereum nodes accept it as a replacement
/// if both fee fields are at least 10% higher.
#[must_use]
pub fn ethereum_at(
    gwei: u64,
    chain_id: u64,
    nonce: u64,
    gas_limit: u64,
    to: [u8; 20],
    value: u64,
    data: Vec<u8>,
) -> Vec<u8> {
    let price = GWEI.saturating_mul(gwei.into());
    TxEip1559 {
        chain_id,
        nonce,
        gas_limit,
        max_fee_per_gas: price,
        max_priority_fee_per_gas: price / 20,
        to: TxKind::Call(EthereumAddress::from(to)),
        value: U256::from(value),
        access_list: Default::default(),
        input: Bytes::from(data),
    }
    .encoded_for_signing()
}

/// Returns the calldata of an ERC-20 `transfer`.
#[must_use]
pub fn erc20_transfer(to: [u8; 20], amount: u64) -> Vec<u8> {
    erc20_call([0xa9, 0x05, 0x9c, 0xbb], to, U256::from(amount))
}

/// Returns the calldata of an unlimited ERC-20 `approve`.
#[must_use]
pub fn erc20_approve_all(spender: [u8; 20]) -> Vec<u8> {
    erc20_call([0x09, 0x5e, 0xa7, 0xb3], spender, U256::MAX)
}

fn erc20_call(selector: [u8; 4], account: [u8; 20], amount: U256) -> Vec<u8> {
    let mut data = selector.to_vec();
    data.extend([0; 12]);
    data.extend(account);
    data.extend(amount.to_be_bytes::<32>());
    data
}

/// A withdrawal that spends UTXOs of a Taproot wallet.
#[derive(Clone, Debug)]
pub struct Withdrawal<'w> {
    /// The wallet's key.
    pub key: &'w quorate_client::PublicKey,
    /// The wallet's derivation path.
    pub path: String,
    /// Inputs: the amount in satoshi, and the path below the wallet's if a child key received it.
    pub coins: Vec<(u64, Option<&'static str>)>,
    /// Recipient.
    pub to: BitcoinAddress,
    /// Amount in satoshi.
    pub amount: u64,
    /// Fee in satoshi; the remainder is change.
    pub fee: u64,
    /// Makes up the ID of the transaction that it spends, so that withdrawals share no UTXO.
    pub number: u8,
}

impl Withdrawal<'_> {
    /// Builds the unsigned PSBT.
    pub fn psbt(&self) -> Result<Vec<u8>> {
        let txid = Txid::from_byte_array([self.number; 32]);
        let mut tx_inputs = Vec::new();
        let mut psbt_inputs = Vec::new();
        for (vout, &(satoshi, below)) in (0_u32..).zip(&self.coins) {
            tx_inputs.push(TxIn {
                previous_output: OutPoint { txid, vout },
                sequence: Sequence::ENABLE_RBF_NO_LOCKTIME,
                ..TxIn::default()
            });

            let owner = self.address_at(below)?;
            let mut input = Input { witness_utxo: Some(owner.output(satoshi)), ..Input::default() };
            if below.is_some() {
                input.tap_key_origins.insert(owner.internal_key, (Vec::new(), owner.source));
            }
            psbt_inputs.push(input);
        }

        let total: u64 = self.coins.iter().map(|(satoshi, _)| satoshi).sum();
        let rest = total
            .checked_sub(self.amount)
            .and_then(|rest| rest.checked_sub(self.fee))
            .ok_or_else(|| DemoError::invalid("the inputs do not cover the amount and fee"))?;
        let change = self.address_at(Some("1/0"))?;
        let script_pubkey = self.to.script().to_script();
        let payment = TxOut { value: Amount::from_sat(self.amount), script_pubkey };

        let tx = Transaction {
            version: Version::TWO,
            lock_time: absolute::LockTime::ZERO,
            input: tx_inputs,
            output: vec![payment, change.output(rest)],
        };
        let mut psbt = Psbt::from_unsigned_tx(tx).map_err(DemoError::failed)?;
        psbt.inputs = psbt_inputs;
        if let [_, change_output] = psbt.outputs.as_mut_slice() {
            change_output.tap_internal_key = Some(change.internal_key);
            change_output.tap_key_origins.insert(change.internal_key, (Vec::new(), change.source));
        }
        Ok(psbt.serialize())
    }

    /// Derives the wallet's main address, or the one at a path below it.
    fn address_at(&self, below: Option<&str>) -> Result<TaprootAddress> {
        let path = match below {
            Some(below) => format!("{}/{below}", self.path),
            None => self.path.clone(),
        };
        let child = self.key.child(&keys::path(&path)?)?;

        // The script is the same on every network.
        let address = child.address("bitcoin:mainnet")?;
        let Address::Bitcoin(address) = Address::parse(&address).map_err(DemoError::failed)? else {
            return Err(DemoError::failed("a bitcoin address was expected"));
        };
        let x_coordinate = child.public_key().get(1..).unwrap_or_default();
        let internal_key = XOnlyPublicKey::from_slice(x_coordinate).map_err(|_| {
            let message = "the public key is not a valid curve point".to_owned();
            Error::from(Fix::Malformed { message })
        })?;
        let steps = child.path().indices().iter().map(|&index| ChildNumber::Normal { index });
        let source = (Fingerprint::default(), steps.collect());
        Ok(TaprootAddress { internal_key, script: address.script().to_script(), source })
    }
}

/// An address of the wallet, with what a signer needs to recognise it.
struct TaprootAddress {
    internal_key: XOnlyPublicKey,
    script: ScriptBuf,
    source: KeySource,
}

impl TaprootAddress {
    fn output(&self, satoshi: u64) -> TxOut {
        TxOut { value: Amount::from_sat(satoshi), script_pubkey: self.script.clone() }
    }
}
