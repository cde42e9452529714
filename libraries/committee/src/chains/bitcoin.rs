//! Bitcoin transactions, through the `bitcoin` crate's PSBTs.
//!
//! The proposer and every callback compute the items from the PSBT with the same function.

use bitcoin::bip32::{ChildNumber, KeySource};
use bitcoin::psbt::{Input, Output};
use bitcoin::secp256k1::{Secp256k1, ecdsa, schnorr};
use bitcoin::sighash::{Prevouts, SighashCache};
use bitcoin::{
    Amount, CompressedPublicKey, EcdsaSighashType, OutPoint, Psbt, Script, ScriptBuf, TapNodeHash,
    TapSighashType, Transaction, TxOut, Witness,
};
use tokio::sync::Mutex;

use super::{declined, signing_key};
use crate::error::ItemDelivery;
use crate::limits::MEMBERS;
use crate::{
    Batch, Committee, DerivationPath, Error, ErrorKind, Item, PublicKeyPackage, Purpose, Request,
    Scheme, Signed, blocking,
};

/// Change at a higher index counts as a payment, because no recovery would look for it there.
const MAX_CHANGE_INDEX: u32 = 19_999;
/// Outputs that are checked for being change. Each check derives a key.
const MAX_CHANGE_OUTPUTS: usize = 16;

/// Held while a PSBT is decoded, one for each proposer.
static DECODERS: [Mutex<()>; MEMBERS as usize] = [const { Mutex::const_new(()) }; MEMBERS as usize];

impl Committee {
    /// Signs every input of `psbt` after one approval at each signer, and returns the finished
    /// transaction. Needs the feature `bitcoin`, and every host [with batches](crate::Host::with_batches).
    ///
    /// All inputs must belong to the key: P2WPKH for `Purpose::Ecdsa`, or Taproot's key path for
    /// `Purpose::Bip340`. Each input and change output needs its key's origin, whose hardened start
    /// is ignored. A P2WPKH input needs its previous transaction, which proves its amount.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`] names an input that lacks any of this. Otherwise as
    /// [`Self::sign_batch`].
    pub async fn sign_psbt(&self, name: &str, psbt: &Psbt) -> Result<Transaction, Error> {
        let prepared = self.key(name).and_then(|key| prepare(&key, psbt));
        let (coins, batch) = prepared.map_err(Error::not_sent)?;
        let signatures = self.sign_batch(name, batch).await?;

        let mut transaction = psbt.unsigned_tx.clone();
        for ((input, coin), signed) in transaction.input.iter_mut().zip(coins).zip(signatures) {
            input.witness = witness(&coin, &signed).map_err(|error| {
                let error = ErrorKind::Failed.with(format!("invalid signature: {error}"));
                error.with_delivery(ItemDelivery::Sent)
            })?;
        }
        Ok(transaction)
    }
}

/// A proposed Bitcoin transaction with the coins that it spends, from [`Request::bitcoin`].
///
/// Every coin belongs to this host's own key, and a false amount would make the signatures invalid.
#[derive(Clone, Debug)]
pub struct BitcoinPayment {
    transaction: Transaction,
    spent: Vec<TxOut>,
    payments: Vec<TxOut>,
    fee: Amount,
}

impl Request {
    /// Decodes a request of [`Committee::sign_psbt`]. Needs the feature `bitcoin`.
    ///
    /// # Errors
    /// Any other request, or items that do not sign exactly the PSBT.
    pub async fn bitcoin(&self) -> Result<BitcoinPayment, Error> {
        // A PSBT can take thousands of derivations. On the runtime's threads, or on many others, a
        // hostile member's requests would starve the connection between the honest two.
        let decoder = DECODERS.get(usize::from(self.proposer() % MEMBERS));
        let decoder = decoder.ok_or_else(|| Error::unavailable(self.proposer()))?.lock().await;
        let request = self.clone();
        blocking(async move {
            let _decoder = decoder;
            BitcoinPayment::decode(&request)
        })
        .await
    }
}

impl BitcoinPayment {
    pub(crate) fn decode(request: &Request) -> Result<Self, Error> {
        let key = signing_key(request)?;
        let psbt = Psbt::deserialize(request.context())
            .map_err(|_| declined("the request has no PSBT; use Committee::sign_psbt"))?;
        let coins = coins(key, &psbt)?;
        if items(&psbt.unsigned_tx, &coins)? != request.items() {
            return Err(declined("the items differ from the signatures that the PSBT needs"));
        }

        let spent: Vec<TxOut> = coins.into_iter().map(|coin| coin.output).collect();
        let fee = fee(&spent, &psbt.unsigned_tx.output)
            .ok_or_else(|| declined("the transaction pays more than it spends"))?;
        let payments = payments(key, &psbt);
        Ok(Self { transaction: psbt.unsigned_tx, spent, payments, fee })
    }

    /// Requires exactly the transaction of `psbt`, and the same spent outputs.
    ///
    /// # Errors
    /// [`ErrorKind::Declined`].
    pub fn require(&self, psbt: &Psbt) -> Result<(), Error> {
        if self.transaction != psbt.unsigned_tx {
            return Err(declined("the transaction differs from the expected one"));
        }
        let inputs = psbt.inputs.iter().zip(&psbt.unsigned_tx.input);
        let expected = inputs.map(|(input, spend)| spent_output(input, spend.previous_output));
        if !expected.eq(self.spent.iter().map(Some)) {
            return Err(declined("the spent outputs differ from the expected ones"));
        }
        Ok(())
    }

    /// The unsigned transaction. Its id serves to look the payment up.
    #[must_use]
    pub const fn transaction(&self) -> &Transaction {
        &self.transaction
    }

    /// The output that each input spends, and so the senders.
    #[must_use]
    pub fn spent(&self) -> &[TxOut] {
        &self.spent
    }

    /// The outputs other than change. Change pays the key's own paths `m/1/0` to `m/1/19999`.
    #[must_use]
    pub fn payments(&self) -> &[TxOut] {
        &self.payments
    }

    /// The miner's fee.
    #[must_use]
    pub const fn fee(&self) -> Amount {
        self.fee
    }
}

/// An output of the key that a transaction spends.
pub(crate) struct Coin {
    output: TxOut,
    path: DerivationPath,
    key: CompressedPublicKey,
    merkle_root: Option<TapNodeHash>,
}

/// The coins that a PSBT spends, and the batch that signs them.
pub(crate) fn prepare(key: &PublicKeyPackage, psbt: &Psbt) -> Result<(Vec<Coin>, Batch), Error> {
    let coins = coins(key, psbt)?;
    let batch = Batch::new(items(&psbt.unsigned_tx, &coins)?, psbt.serialize())?;
    Ok((coins, batch))
}

fn coins(key: &PublicKeyPackage, psbt: &Psbt) -> Result<Vec<Coin>, Error> {
    let count = psbt.unsigned_tx.input.len();
    if count != psbt.inputs.len() || count > Batch::MAX_ITEMS {
        return Err(Error::invalid(
            "the PSBT has too many inputs, or lacks some; spend at most 256",
        ));
    }

    let mut coins = Vec::new();
    for (index, (input, spend)) in psbt.inputs.iter().zip(&psbt.unsigned_tx.input).enumerate() {
        let coin = coin(key, input, spend.previous_output);
        coins.push(coin.map_err(|problem| Error::invalid(format!("input {index} {problem}")))?);
    }
    Ok(coins)
}

fn coin(key: &PublicKeyPackage, input: &Input, outpoint: OutPoint) -> Result<Coin, &'static str> {
    // Any other type lets the proposer change the transaction afterwards.
    if input.sighash_type.is_some_and(|kind| kind.to_u32() > EcdsaSighashType::All.to_u32()) {
        return Err("asks for another sighash type; use SIGHASH_ALL or SIGHASH_DEFAULT");
    }
    let output = spent_output(input, outpoint).ok_or("lacks its previous transaction; add it")?;

    let internal = input.tap_internal_key.and_then(|key| input.tap_key_origins.get(&key));
    let origin =
        internal.map(|(_, origin)| origin).or_else(|| input.bip32_derivation.values().next());
    let path = origin.and_then(path_of).ok_or("lacks its key's origin; add it")?;

    let merkle_root = input.tap_merkle_root;
    let key = own_key(key, &path, merkle_root, &output.script_pubkey)
        .ok_or("is not this key's P2WPKH or Taproot output at its path; check its origin")?;
    Ok(Coin { output: output.clone(), path, key, merkle_root })
}

/// A P2WPKH signature covers only its own input's amount, so two requests with different false
/// amounts could combine into a huge fee. A Taproot signature covers all amounts.
fn spent_output(input: &Input, outpoint: OutPoint) -> Option<&TxOut> {
    match &input.non_witness_utxo {
        Some(previous) if previous.compute_txid() == outpoint.txid => {
            previous.output.get(usize::try_from(outpoint.vout).ok()?)
        }
        Some(_) => None,
        None => input.witness_utxo.as_ref().filter(|output| output.script_pubkey.is_p2tr()),
    }
}

/// The steps after the last hardened one. An imported account's key is at that depth.
fn path_of((_, path): &KeySource) -> Option<DerivationPath> {
    let steps = path.as_ref().rsplit(ChildNumber::is_hardened).next()?;
    DerivationPath::new(steps.iter().copied().map(u32::from).collect::<Vec<_>>()).ok()
}

/// Returns the child key at `path`, if `script` pays it.
fn own_key(
    key: &PublicKeyPackage,
    path: &DerivationPath,
    merkle_root: Option<TapNodeHash>,
    script: &Script,
) -> Option<CompressedPublicKey> {
    let child = CompressedPublicKey::from_slice(&key.derive(path).ok()?.public_key).ok()?;
    let own_script = match key.purpose() {
        Purpose::Ecdsa => ScriptBuf::new_p2wpkh(&child.wpubkey_hash()),
        Purpose::Bip340 => {
            ScriptBuf::new_p2tr(&Secp256k1::verification_only(), child.0.into(), merkle_root)
        }
        Purpose::Ed25519 | Purpose::EcdsaRaw => return None,
    };
    (own_script == *script).then_some(child)
}

fn items(transaction: &Transaction, coins: &[Coin]) -> Result<Vec<Item>, Error> {
    let spent: Vec<&TxOut> = coins.iter().map(|coin| &coin.output).collect();
    let mut cache = SighashCache::new(transaction);
    let mut items = Vec::new();
    for (index, coin) in coins.iter().enumerate() {
        let mut preimage = Vec::new();
        let scheme = if let Some(code) = coin.output.script_pubkey.p2wpkh_script_code() {
            let kind = EcdsaSighashType::All;
            cache
                .segwit_v0_encode_signing_data_to(
                    &mut preimage,
                    index,
                    &code,
                    coin.output.value,
                    kind,
                )
                .map_err(Error::invalid)?;
            Scheme::EcdsaDoubleSha256
        } else {
            let kind = TapSighashType::Default;
            cache
                .taproot_encode_signing_data_to(
                    &mut preimage,
                    index,
                    &Prevouts::All(&spent),
                    None,
                    None,
                    kind,
                )
                .map_err(Error::invalid)?;
            Scheme::TaprootKeyPath { merkle_root: coin.merkle_root.map(|root| *root.as_ref()) }
        };
        items.push(Item::new(scheme, coin.path.clone(), preimage));
    }
    Ok(items)
}

fn witness(coin: &Coin, signed: &Signed) -> Result<Witness, bitcoin::secp256k1::Error> {
    if coin.output.script_pubkey.is_p2tr() {
        let signature = schnorr::Signature::from_slice(&signed.to_bytes())?;
        let sighash_type = TapSighashType::Default;
        return Ok(Witness::p2tr_key_spend(&bitcoin::taproot::Signature {
            signature,
            sighash_type,
        }));
    }
    let signature = ecdsa::Signature::from_compact(&signed.to_bytes())?;
    Ok(Witness::p2wpkh(&bitcoin::ecdsa::Signature::sighash_all(signature), &coin.key.0))
}

fn fee(spent: &[TxOut], paid: &[TxOut]) -> Option<Amount> {
    let total = |outputs: &[TxOut]| {
        outputs.iter().try_fold(Amount::ZERO, |total, output| total.checked_add(output.value))
    };
    total(spent)?.checked_sub(total(paid)?)
}

fn payments(key: &PublicKeyPackage, psbt: &Psbt) -> Vec<TxOut> {
    let mut checks = 0..MAX_CHANGE_OUTPUTS;
    let mut payments = Vec::new();
    for (output, described) in psbt.unsigned_tx.output.iter().zip(&psbt.outputs) {
        if let Some(path) = change_path(described)
            && checks.next().is_some()
            && own_key(key, &path, None, &output.script_pubkey).is_some()
        {
            continue;
        }
        payments.push(output.clone());
    }
    payments
}

/// The path that an output claims, if change may go there.
fn change_path(output: &Output) -> Option<DerivationPath> {
    let taproot = output.tap_key_origins.values().map(|(_, origin)| origin);
    let path = path_of(taproot.chain(output.bip32_derivation.values()).next()?)?;
    matches!(path.indices(), [1, 0..=MAX_CHANGE_INDEX]).then_some(path)
}
