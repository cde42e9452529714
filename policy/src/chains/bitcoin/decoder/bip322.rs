//! Message signatures of BIP 322. The key signs the spend of a virtual output that commits to the
//! message and exists on no chain.

use bitcoin::absolute::LockTime;
use bitcoin::hashes::{Hash as _, HashEngine as _, sha256};
use bitcoin::opcodes::all::OP_RETURN;
use bitcoin::script::Builder;
use bitcoin::sighash::SighashCache;
use bitcoin::transaction::Version;
use bitcoin::{
    Amount, OutPoint, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Witness, consensus,
};

use super::BitcoinRefusal;
use super::owner::{OwnedKey, Wallet};
use super::spend::{Spend, task};
use crate::chains::bitcoin::message::TAG;
use crate::chains::transaction::{AssembleError, Scheme, Task, WalletKeys};

/// The virtual transaction that is signed for a message.
#[derive(Clone, Debug)]
pub(crate) struct Proof {
    scheme: Scheme,
    spend: Spend,
    to_sign: Transaction,
}

/// Builds the one-input, one-output transaction that BIP 322 prescribes.
fn transaction(previous_output: OutPoint, script_sig: ScriptBuf, output: ScriptBuf) -> Transaction {
    Transaction {
        version: Version(0),
        lock_time: LockTime::ZERO,
        input: vec![TxIn {
            previous_output,
            script_sig,
            sequence: Sequence::ZERO,
            witness: Witness::new(),
        }],
        output: vec![TxOut { value: Amount::ZERO, script_pubkey: output }],
    }
}

/// Returns the BIP 340 tagged hash of a message, with the tag of BIP 322.
fn message_hash(text: &str) -> [u8; 32] {
    let tag = sha256::Hash::hash(TAG).to_byte_array();
    let mut engine = sha256::Hash::engine();
    for part in [&tag[..], &tag, text.as_bytes()] {
        engine.input(part);
    }
    sha256::Hash::from_engine(engine).to_byte_array()
}

impl Proof {
    /// Builds the proof for the address at the wallet's path. Returns `None` if there is no such
    /// key.
    pub(crate) fn new(
        text: &str,
        scheme: Scheme,
        keys: &dyn WalletKeys,
        path: &[u32],
    ) -> Option<Self> {
        let OwnedKey { path, key, script } = Wallet::new(keys, scheme, path)?.own;
        // `to_spend` has the message's hash in its input and pays zero to the wallet. Its input
        // does not exist, so `to_sign`, which spends its output, can never be confirmed.
        let commits = Builder::new().push_int(0).push_slice(message_hash(text));
        let to_spend = transaction(OutPoint::null(), commits.into_script(), script.to_script());
        let previous = to_spend.output.first()?.clone();
        let spent = OutPoint::new(to_spend.compute_txid(), 0);
        let nowhere = Builder::new().push_opcode(OP_RETURN).into_script();
        Some(Self {
            scheme,
            spend: Spend { previous, path, key, is_sighash_all: false },
            to_sign: transaction(spent, ScriptBuf::new(), nowhere),
        })
    }

    /// Returns the data that the key signs for the only input of `to_sign`.
    pub(crate) fn task(&self) -> Result<Task, BitcoinRefusal> {
        let mut cache = SighashCache::new(&self.to_sign);
        task(&mut cache, &[&self.spend.previous], 0, &self.spend, self.scheme)
    }

    /// Encodes the signature in the simple format: only the witness.
    pub(crate) fn witness(&self, signature: &[u8]) -> Result<Vec<u8>, AssembleError> {
        let wrong = |why| AssembleError::Signature { index: 0, why };
        let witness = self.spend.witness(signature).map_err(wrong)?;
        Ok(consensus::serialize(&witness))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chains::transaction::RootKey;
    use crate::chains::types::Address;

    /// The first vectors of BIP 322's `basic-test-vectors.json`: text, its hash, and both
    /// transaction ids.
    const VECTORS: [[&str; 4]; 3] = [
        [
            "",
            "c90c269c4f8fcbe6880f72a721ddfbf1914268a794cbb21cfafee13770ae19f1",
            "c5680aa69bb8d860bf82d4e9cd3504b55dde018de765a91bb566283c545a99a7",
            "1e9654e951a5ba44c8604c4de6c67fd78a27e81dcadcfe1edf638ba3aaebaed6",
        ],
        [
            "Hello World",
            "f0eb03b1a75ac6d9847f55c624a99169b5dccba2a31f5b23bea77ba270de0a7a",
            "b79d196740ad5217771c1098fc4a4b51e0535c32236c71f1ea4d61a2d603352b",
            "88737ae86f2077145f93cc4b153ae9a1cb8d56afa511988c149c5c8c9d93bddf",
        ],
        [
            "UTF-8 support: \u{f6}\u{e4}\u{fc}\u{e9}\u{e0}\u{e8} \u{6d4b}\u{8bd5}\u{6587}\u{672c} \u{1f604}",
            "43936b237ea38c7794eb5d755e0d220b6db92ebfc5c8f482759d22b1286376d7",
            "c8f4f525fe8afb1bc09b44175bd2096f079c98425e8a1be676b712add1fb62f0",
            "8f488e06b89eafd019ec528109eafaf7f1d1811fd617aa1eeb9658f1c1be6586",
        ],
    ];

    #[test]
    fn hashes_match_the_bip_322_vectors() {
        // The public key of the vectors' address, taken from their signatures.
        let keys = RootKey {
            scheme: Scheme::Ecdsa,
            public_key: hex::decode(
                "02c7f12003196442943d8588e01aee840423cc54fc1521526a3b85c2b0cbd58872",
            )
            .unwrap(),
        };
        for [text, hash, to_spend, to_sign] in VECTORS {
            assert_eq!(hex::encode(message_hash(text)), hash, "{text}");
            let proof = Proof::new(text, Scheme::Ecdsa, &keys, &[]).unwrap();
            let [input] = proof.to_sign.input.as_slice() else {
                panic!("one input");
            };
            assert_eq!(input.previous_output.txid.to_string(), to_spend, "{text}");
            assert_eq!(proof.to_sign.compute_txid().to_string(), to_sign, "{text}");
            let address = Address::parse("bc1q9vza2e8x573nczrlzms0wvx3gsqjx7vavgkx0l").unwrap();
            let Address::Bitcoin(address) = address else {
                panic!("a bitcoin address");
            };
            assert_eq!(proof.spend.previous.script_pubkey, address.script().to_script());
        }
    }
}
