//! Builds and reads the PSBTs of attempts.

use std::collections::BTreeMap;

use ::bitcoin::{
    Amount, OutPoint, Psbt, ScriptBuf, Sequence, TapLeafHash, Transaction, TxIn, TxOut, Txid,
    XOnlyPublicKey,
    absolute::LockTime,
    bip32::{ChildNumber, Fingerprint, KeySource},
    psbt::Input,
    secp256k1::PublicKey,
    transaction::Version,
};
use quorate_client::admin::Wallet;
use quorate_policy::{
    chain::{Address, Chain},
    conflict::ConflictKey,
};

use super::{coins::Coin, script_of, selection::Selection};
use crate::{
    driver::{Account, Digest},
    rpc::RpcError,
};

/// The witness of a Taproot key spend: an item count, a length and a signature.
const P2TR_WITNESS_WEIGHT: u64 = bdk_coin_select::TR_KEYSPEND_SATISFACTION_WEIGHT;
/// An item count, then a signature of up to 72 bytes and a key of 33, each with its length.
const P2WPKH_WITNESS_WEIGHT: u64 = 1 + (1 + 72) + (1 + 33);

/// A key of the wallet and the script that pays it.
#[derive(Debug)]
pub(super) struct WalletKey {
    pub(super) script: ScriptBuf,
    key: PublicKey,
    origin: KeySource,
}

/// The keys of an account.
#[derive(Debug)]
pub(super) struct Keys {
    pub(super) sender: WalletKey,
    /// The wallet's main address. Change to a deposit address would look like a new deposit.
    pub(super) change: WalletKey,
}

/// The parts of an attempt's PSBT that the driver needs later.
#[derive(Debug)]
pub(super) struct AttemptTransaction {
    pub(super) txid: Txid,
    pub(super) inputs: Vec<OutPoint>,
    /// The PSBT's description of each input.
    pub(super) details: BTreeMap<OutPoint, Input>,
    pub(super) outputs: Vec<TxOut>,
    pub(super) fee: u64,
    /// The weight without witnesses.
    base_weight: u64,
}

pub(super) fn conflict_key(chain: Chain, OutPoint { txid, vout }: OutPoint) -> Digest {
    ConflictKey::Outpoint { chain, txid: txid.to_string(), vout }.digest()
}

impl WalletKey {
    pub(super) fn of(wallet: &Wallet) -> Option<Self> {
        let steps = wallet.path.indices().iter().map(|step| ChildNumber::from(*step));
        Some(Self {
            script: script_of(&Address::parse(&wallet.address).ok()?)?,
            key: PublicKey::from_slice(&wallet.public_key).ok()?,
            // Nodes compare keys and ignore the fingerprint.
            origin: (Fingerprint::default(), steps.collect()),
        })
    }

    fn output(&self, value: u64) -> TxOut {
        TxOut { value: Amount::from_sat(value), script_pubkey: self.script.clone() }
    }

    fn taproot_origin(&self) -> (XOnlyPublicKey, (Vec<TapLeafHash>, KeySource)) {
        (self.key.x_only_public_key().0, (Vec::new(), self.origin.clone()))
    }

    /// Describes an input that spends one of this key's coins. A P2WPKH key needs `funding`, the
    /// transaction that created the coin.
    pub(super) fn input(&self, value: u64, funding: Option<Transaction>) -> Input {
        let mut input = Input { witness_utxo: Some(self.output(value)), ..Input::default() };
        if self.script.is_p2tr() {
            input.tap_key_origins.extend([self.taproot_origin()]);
        } else {
            input.non_witness_utxo = funding;
            input.bip32_derivation.insert(self.key, self.origin.clone());
        }
        input
    }

    pub(super) fn witness_weight(&self) -> u64 {
        if self.script.is_p2tr() { P2TR_WITNESS_WEIGHT } else { P2WPKH_WITNESS_WEIGHT }
    }
}

impl Keys {
    pub(super) fn of(account: &Account) -> Option<Self> {
        Some(Self {
            sender: WalletKey::of(&account.wallet)?,
            change: WalletKey::of(&account.main)?,
        })
    }

    /// Builds the PSBT that spends the selected coins, each of which `input` describes. The change
    /// follows the payments.
    pub(super) fn psbt(
        &self,
        input: impl Fn(&Coin) -> Input,
        payments: &[TxOut],
        selection: &Selection,
    ) -> Result<Vec<u8>, RpcError> {
        let change = &self.change;
        let inputs = selection.coins.iter().map(|coin| TxIn {
            previous_output: coin.outpoint,
            sequence: Sequence::ENABLE_RBF_NO_LOCKTIME,
            ..TxIn::default()
        });
        let change_output = selection.change.map(|value| change.output(value));
        let unsigned = Transaction {
            version: Version::TWO,
            lock_time: LockTime::ZERO,
            input: inputs.collect(),
            output: payments.iter().cloned().chain(change_output).collect(),
        };

        let mut psbt = Psbt::from_unsigned_tx(unsigned)
            .map_err(|error| RpcError::Invalid(error.to_string()))?;
        psbt.inputs = selection.coins.iter().map(input).collect();
        match psbt.outputs.get_mut(payments.len()) {
            Some(output) if change.script.is_p2tr() => {
                output.tap_key_origins.extend([change.taproot_origin()]);
            }
            Some(output) => output.bip32_derivation.extend([(change.key, change.origin.clone())]),
            None => {}
        }

        Ok(psbt.serialize())
    }
}

impl AttemptTransaction {
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let Psbt { unsigned_tx, inputs, .. } = Psbt::deserialize(bytes).ok()?;
        let outpoints: Vec<_> =
            unsigned_tx.input.iter().map(|input| input.previous_output).collect();

        // `Psbt::fee` panics if an index is outside its previous transaction.
        let mut fee = Amount::ZERO;
        for (input, outpoint) in inputs.iter().zip(&outpoints) {
            let spent = input.witness_utxo.as_ref().or_else(|| {
                input.non_witness_utxo.as_ref()?.output.get(usize::try_from(outpoint.vout).ok()?)
            });
            fee = fee.checked_add(spent?.value)?;
        }
        for output in &unsigned_tx.output {
            fee = fee.checked_sub(output.value)?;
        }

        Some(Self {
            txid: unsigned_tx.compute_txid(),
            details: outpoints.iter().copied().zip(inputs).collect(),
            inputs: outpoints,
            fee: fee.to_sat(),
            base_weight: unsigned_tx.weight().to_wu(),
            outputs: unsigned_tx.output,
        })
    }

    /// Returns the highest weight once it is signed.
    pub(super) fn weight(&self, sender: &WalletKey) -> u64 {
        /// The segwit marker and flag.
        const HEADER: u64 = 2;
        let witnesses = self.inputs.iter().map(|_| sender.witness_weight());
        witnesses.fold(self.base_weight.saturating_add(HEADER), u64::saturating_add)
    }
}
