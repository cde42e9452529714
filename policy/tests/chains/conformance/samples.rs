//! The sample payments of all families, and the keys that sign them.

use std::fs;
use std::sync::LazyLock;

use ed25519_dalek::{Signer as _, SigningKey};
use quorate_policy::address;
use quorate_policy::amount::Amount;
use quorate_policy::chain::{Address, Chain, families, opaque_payload};
use quorate_policy::transaction::{Scheme, Task, Transaction, WalletKeys, decode};

use crate::chains::keys::Local;

/// An unsigned transaction that pays `amount` of the native coin to `to`.
pub(crate) struct Sample {
    pub(crate) chain: Chain,
    pub(crate) signer: Signer,
    pub(crate) path: Vec<u32>,
    pub(crate) to: Address,
    pub(crate) amount: Amount,
    pub(crate) raw: Vec<u8>,
}

impl Sample {
    fn parse(line: &str) -> Self {
        let fields: Vec<_> = line.split(' ').collect();
        let [chain, scheme, path, to, amount, raw] = fields.try_into().unwrap();
        Self {
            chain: Chain::parse(chain).unwrap(),
            signer: Signer::new(Scheme::parse(scheme).unwrap(), 7),
            path: path.split('/').skip(1).map(|step| step.parse().unwrap()).collect(),
            to: Address::parse(to).unwrap(),
            amount: Amount::parse(amount).unwrap(),
            raw: hex::decode(raw).unwrap(),
        }
    }

    /// Decodes `raw` for the sample's wallet.
    pub(crate) fn decode(&self, raw: &[u8]) -> Transaction {
        decode(self.chain, raw, &self.signer, &self.path).unwrap()
    }
}

pub(crate) fn samples() -> &'static [Sample] {
    static SAMPLES: LazyLock<Vec<Sample>> = LazyLock::new(|| {
        let folders = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/src/chains")).unwrap();
        let files = folders.map(|folder| folder.unwrap().path().join("samples.txt"));
        let text: String = files.filter_map(|file| fs::read_to_string(file).ok()).collect();
        // Skips comments, and the samples of families that are not in this build.
        let is_built =
            |line: &&str| families().any(|it| line.split(':').next() == Some(it.info().prefix));
        text.lines().filter(is_built).map(Sample::parse).collect()
    });
    &SAMPLES
}

/// The sample payments, and a message for each chain whose family has no decoder.
pub(super) fn all_samples() -> impl Iterator<Item = &'static Sample> {
    static MESSAGES: LazyLock<Vec<Sample>> = LazyLock::new(|| {
        let undecoded = families().filter(|family| !family.decodes_effects());
        let message = |name: &&str| {
            let chain = Chain::parse(name).unwrap();
            let scheme = Scheme::parse(name.split_once(':').unwrap().1).unwrap();
            let signer = Signer::new(scheme, 7);
            let to = address::at(chain, scheme, &signer.public_key_at(&[]).unwrap()).unwrap();
            let raw = opaque_payload(chain.family(), b"\xffnot a text").unwrap();
            Sample { chain, signer, path: Vec::new(), to, amount: Amount::ZERO, raw }
        };
        undecoded.flat_map(|family| family.info().address_networks).map(message).collect()
    });
    samples().iter().chain(&*MESSAGES)
}

/// A private key of any scheme, made from 32 copies of one byte.
pub(crate) enum Signer {
    Ed25519(Box<SigningKey>),
    Secp256k1(Local),
}

impl Signer {
    pub(crate) fn new(scheme: Scheme, seed: u8) -> Self {
        match scheme {
            Scheme::Ed25519 => Self::Ed25519(Box::new(SigningKey::from_bytes(&[seed; 32]))),
            Scheme::Bip340 | Scheme::Ecdsa => Self::Secp256k1(Local::new(scheme, seed)),
        }
    }

    pub(crate) fn sign_all(&self, tasks: &[Task]) -> Vec<Vec<u8>> {
        let sign = |task: &Task| match self {
            Self::Ed25519(key) => key.sign(&task.message).to_bytes().to_vec(),
            Self::Secp256k1(key) => key.sign(task),
        };
        tasks.iter().map(sign).collect()
    }
}

impl WalletKeys for Signer {
    fn scheme(&self) -> Option<Scheme> {
        match self {
            Self::Ed25519(_) => Some(Scheme::Ed25519),
            Self::Secp256k1(key) => key.scheme(),
        }
    }

    fn public_key_at(&self, path: &[u32]) -> Option<Vec<u8>> {
        match self {
            Self::Ed25519(key) => path.is_empty().then(|| key.verifying_key().as_bytes().to_vec()),
            Self::Secp256k1(key) => key.public_key_at(path),
        }
    }
}
