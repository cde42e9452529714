//! Verifies the inputs of a PSBT, and builds their signing tasks and witnesses.
//!
//! Every input must spend a coin of the wallet or an anchor. An *anchor* (P2A) is a small output
//! that anybody can spend without a signature to add a fee. The PSBT's data about an input
//! (`claims`) is untrusted. A *task* is one message to sign, with the path of its key.

use std::collections::BTreeSet;

use bitcoin::hashes::Hash as _;
use bitcoin::sighash::{Prevouts, SighashCache};
use bitcoin::{
    Amount, EcdsaSighashType, OutPoint, TapSighashType, TxOut, Witness, ecdsa, secp256k1,
};

use super::BitcoinRefusal;
use super::anchor::is_anchor;
use super::owner::{OwnedKey, Wallet};
use super::psbt::{self, Psbt};
use super::unsupported::{check_unsigned, explain_input};
use crate::base::path::path_text;
use crate::chains::refusal::DecodeError;
use crate::chains::transaction::{Hash, Scheme, Task, Tweak};

/// An input that the wallet signs.
#[derive(Clone, Debug)]
pub(super) struct Spend {
    pub(super) previous: TxOut,
    pub(super) path: Vec<u32>,
    pub(super) key: Vec<u8>,
    /// Whether `SIGHASH_ALL` was requested explicitly, which adds a byte to a taproot signature.
    pub(super) is_sighash_all: bool,
}

impl Spend {
    /// Builds the witness: the signature, and for P2WPKH the public key.
    pub(super) fn witness(&self, signature: &[u8]) -> Result<Witness, &'static str> {
        if self.previous.script_pubkey.is_p2tr() {
            let signature: [u8; 64] =
                signature.try_into().map_err(|_| "it does not have 64 bytes")?;
            let mut element = signature.to_vec();
            if self.is_sighash_all {
                element.push(1);
            }
            return Ok(Witness::from_slice(&[element]));
        }

        // ECDSA gives the scalars r and s, and may add a recovery id, which Bitcoin does not use.
        // Bitcoin nodes relay only a signature whose s is at most half the group order.
        let compact = match signature.len() {
            64 | 65 => signature.get(..64).unwrap_or_default(),
            _ => return Err("it is not r and s"),
        };
        let parsed =
            secp256k1::ecdsa::Signature::from_compact(compact).map_err(|_| "it is not r and s")?;
        let mut low = parsed;
        low.normalize_s();
        if low != parsed {
            return Err("s is above half the order");
        }

        let element = ecdsa::Signature::sighash_all(parsed).serialize();
        Ok(Witness::from_slice(&[element.as_ref(), self.key.as_slice()]))
    }
}

/// The output that an input spends.
#[derive(Clone, Debug)]
pub(super) enum Source {
    /// A coin of the wallet.
    Wallet(Spend),
    /// An anchor, which needs no signature. It is verified like a coin of the wallet, so no
    /// signature is valid if the input is really something else.
    Anchor(TxOut),
}

impl Source {
    pub(super) const fn previous(&self) -> &TxOut {
        match self {
            Self::Wallet(Spend { previous, .. }) | Self::Anchor(previous) => previous,
        }
    }

    pub(super) const fn spend(&self) -> Option<&Spend> {
        match self {
            Self::Wallet(spend) => Some(spend),
            Self::Anchor(_) => None,
        }
    }
}

/// Returns the source of every input. At least one is the wallet's.
pub(super) fn sources(parsed: &Psbt, wallet: &Wallet<'_>) -> Result<Vec<Source>, DecodeError> {
    check_unsigned(parsed, wallet)?;

    let mut seen: BTreeSet<OutPoint> = BTreeSet::new();
    let mut sources = Vec::new();
    for (input, (tx_in, claims)) in parsed.tx.input.iter().zip(&parsed.inputs).enumerate() {
        if tx_in.previous_output.is_null() || !seen.insert(tx_in.previous_output) {
            return Err(BitcoinRefusal::DoubleSpend { input }.into());
        }
        let source = source(input, tx_in.previous_output, claims, wallet);
        sources
            .push(source.map_err(|refusal| explain_input(refusal, input, tx_in, claims, wallet))?);
    }

    if sources.iter().all(|source| source.spend().is_none()) {
        return Err(BitcoinRefusal::OnlyAnchors.into());
    }
    Ok(sources)
}

fn source(
    input: usize,
    outpoint: OutPoint,
    claims: &psbt::Input,
    wallet: &Wallet<'_>,
) -> Result<Source, BitcoinRefusal> {
    // Only types that cover the whole transaction are signed: 1 is `SIGHASH_ALL`, and 0 is
    // taproot's `SIGHASH_DEFAULT`.
    let is_sighash_all = match (wallet.scheme, claims.sighash) {
        (Scheme::Bip340, None | Some(0)) | (Scheme::Ecdsa, None) => false,
        (_, Some(1)) => true,
        (_, got) => return Err(BitcoinRefusal::Sighash { input, got: got.unwrap_or(0) }),
    };

    let previous = previous(input, outpoint, claims, wallet.scheme)?;
    if is_anchor(&previous.script_pubkey) {
        return Ok(Source::Anchor(previous));
    }
    // A BIP 322 message proof spends a zero-value output, and must not pass as a transaction.
    if previous.value == Amount::ZERO {
        return Err(BitcoinRefusal::Worthless { input });
    }

    let own = wallet.owner_of(&previous.script_pubkey, &claims.keys);
    let OwnedKey { path, key, .. } = own.ok_or_else(|| not_ours(input, claims, wallet))?;
    Ok(Source::Wallet(Spend { previous, path, key, is_sighash_all }))
}

/// Distinguishes a hinted key that is not in the wallet, one that cannot be derived without its
/// path, and a wallet key that does not match the spent output.
fn not_ours(input: usize, claims: &psbt::Input, wallet: &Wallet<'_>) -> BitcoinRefusal {
    let Some(hint) = claims.keys.first() else {
        return BitcoinRefusal::NotOurs { input, path: path_text(&wallet.own.path) };
    };
    match (wallet.find(hint), &hint.path) {
        (Some(own), _) => BitcoinRefusal::NotOurs { input, path: path_text(&own.path) },
        (None, Some(path)) => BitcoinRefusal::Path { path: path_text(path) },
        (None, None) => BitcoinRefusal::NoPath { input },
    }
}

/// Returns the output that an input spends, verified against the previous transaction.
fn previous(
    input: usize,
    outpoint: OutPoint,
    claims: &psbt::Input,
    scheme: Scheme,
) -> Result<TxOut, BitcoinRefusal> {
    let needs = |needed| BitcoinRefusal::Previous { input, needed };
    let Some(transaction) = &claims.previous else {
        // A taproot signature covers all spent outputs, so a false claim only invalidates it.
        return match (&claims.witness, scheme) {
            (Some(output), Scheme::Bip340) => Ok(output.clone()),
            (None, Scheme::Bip340) => Err(needs("the output that it spends")),
            _ => Err(needs(
                "the whole previous transaction, because its amount is not in the digests of the other inputs",
            )),
        };
    };

    if transaction.compute_txid() != outpoint.txid {
        return Err(needs("the previous transaction that it names, and has another one"));
    }
    let output = usize::try_from(outpoint.vout)
        .ok()
        .and_then(|vout| transaction.output.get(vout))
        .ok_or_else(|| needs("a previous transaction with the output that it names"))?;
    if claims.witness.as_ref().is_some_and(|claims| claims != output) {
        return Err(needs("the spent output of its previous transaction, and says another one"));
    }
    Ok(output.clone())
}

/// Returns the signing tasks of the wallet's inputs.
pub(super) fn tasks(
    tx: &bitcoin::Transaction,
    sources: &[Source],
    scheme: Scheme,
) -> Result<Vec<Task>, BitcoinRefusal> {
    let previous: Vec<&TxOut> = sources.iter().map(Source::previous).collect();
    let mut cache = SighashCache::new(tx);
    let spends =
        sources.iter().enumerate().filter_map(|(input, source)| Some((input, source.spend()?)));
    spends.map(|(input, spend)| task(&mut cache, &previous, input, spend, scheme)).collect()
}

/// Returns the signing task of one input. `previous` holds the spent outputs of all inputs.
pub(super) fn task(
    cache: &mut SighashCache<&bitcoin::Transaction>,
    previous: &[&TxOut],
    input: usize,
    spend: &Spend,
    scheme: Scheme,
) -> Result<Task, BitcoinRefusal> {
    let digest = || BitcoinRefusal::Malformed("the digest of an input");
    let (hash, message, tweak) = match scheme {
        Scheme::Bip340 => {
            let kind =
                if spend.is_sighash_all { TapSighashType::All } else { TapSighashType::Default };
            let message = cache
                .taproot_key_spend_signature_hash(input, &Prevouts::All(previous), kind)
                .map_err(|_| digest())?;
            let message = message.to_byte_array().to_vec();
            (Hash::None, message, Tweak::TaprootKeyPath)
        }
        Scheme::Ecdsa => {
            let TxOut { value, script_pubkey } = &spend.previous;
            let code = script_pubkey.p2wpkh_script_code().ok_or_else(digest)?;
            let mut message = Vec::new();
            cache
                .segwit_v0_encode_signing_data_to(
                    &mut message,
                    input,
                    &code,
                    *value,
                    EcdsaSighashType::All,
                )
                .map_err(|_| digest())?;
            (Hash::DoubleSha256, message, Tweak::None)
        }
        Scheme::Ed25519 => return Err(digest()),
    };

    Ok(Task { scheme, path: spend.path.clone(), hash, message, tweak })
}
