//! A minimal family that tests the extension mechanism and serves as a template. No network runs
//! it.
//!
//! An address is `test_` and an Ed25519 public key in hexadecimal. A transaction is `TEST`, sender,
//! recipient, and then amount, fee and nonce as big-endian `u64`. The signature follows it.

use sha2::{Digest as _, Sha256};

use super::address::AddressError;
use super::conflict::ConflictKey;
use super::extension::{Extension, ExtensionId};
use super::family::{
    ChainFamily, Decoded, FamilyInfo, WalletRef, signature_of_64_bytes, single_signature,
};
use super::transaction::{
    AssembleError, Caveats, Hash, Remarks, Scheme, Task, Transaction, Transfer, Tweak,
};
use super::types::{Address, Asset, Chain, Coin, Kind};
use crate::base::amount::Amount;
use crate::chains::refusal::DecodeError;

const ID: ExtensionId = ExtensionId::new(&TestChain);
const ADDRESS_PREFIX: &str = "test_";

static INFO: FamilyInfo = FamilyInfo {
    family: ID.family(),
    prefix: "testchain",
    name: "Testchain",
    article: "a",
    payload: "a Testchain transaction",
    address_networks: &["testchain:local"],
    schemes: &[Scheme::Ed25519],
    kinds: &[Kind::Transfer],
    has_replacements: false,
    always_has_conflict_key: true,
    owns_child_keys: false,
    hash_is_signature: false,
};

pub(super) struct TestChain;

struct Payment {
    from: Address,
    to: Address,
    amount: u64,
    fee: u64,
    nonce: u64,
}

impl Payment {
    fn parse(raw: &[u8]) -> Option<Self> {
        let (from, rest) = raw.strip_prefix(b"TEST")?.split_first_chunk::<32>()?;
        let (to, rest) = rest.split_first_chunk::<32>()?;
        let (&[amount, fee, nonce], []) = rest.as_chunks::<8>() else {
            return None;
        };
        let [amount, fee, nonce] = [amount, fee, nonce].map(u64::from_be_bytes);
        Some(Self { from: ID.address(from)?, to: ID.address(to)?, amount, fee, nonce })
    }
}

impl Extension for TestChain {
    fn format_address(&self, bytes: &[u8]) -> String {
        format!("{ADDRESS_PREFIX}{}", hex::encode(bytes))
    }
}

impl ChainFamily for TestChain {
    fn info(&self) -> &'static FamilyInfo {
        &INFO
    }

    fn parse_network(&self, name: &str) -> Option<Chain> {
        (name == "local").then_some(ID.chain("local"))
    }

    fn coin(&self, _: Chain) -> Coin {
        Coin { decimals: 2, name: "TEST", base_unit: "cents" }
    }

    fn parse_address(&self, text: &str) -> Option<Address> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text.strip_prefix(ADDRESS_PREFIX)?, &mut bytes).ok()?;
        ID.address(&bytes)
    }

    fn address_of(&self, _: Chain, scheme: Scheme, key: &[u8]) -> Result<Address, AddressError> {
        if scheme != Scheme::Ed25519 {
            return Err(AddressError::Scheme);
        }
        if key.len() != 32 {
            return Err(AddressError::Key);
        }
        ID.address(key).ok_or(AddressError::Key)
    }

    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
        let refuse = |why: &str| DecodeError::Extension(why.to_owned());
        let own = wallet.address()?;
        let Payment { from, to, amount, fee, nonce } =
            Payment::parse(raw).ok_or_else(|| refuse("not a Testchain transaction"))?;
        if from != own {
            return Err(refuse("the sender is not the wallet"));
        }

        let transaction = Transaction {
            transfers: vec![Transfer {
                kind: Kind::Transfer,
                asset: Asset::Native,
                from,
                to,
                amount: Amount::from_u64(amount),
                instruction: 0,
                selector: None,
            }],
            fee_max: Amount::from_u64(fee),
            rent: Amount::ZERO,
            conflicts: vec![ConflictKey::Nonce { chain: wallet.chain, account: from, nonce }],
            rendering: vec![
                format!("transfer {amount} cents from {from} to {to}"),
                format!("fee {fee} cents, nonce {nonce}"),
            ],
            tasks: vec![Task {
                scheme: Scheme::Ed25519,
                path: wallet.path.to_vec(),
                hash: Hash::None,
                message: raw.to_vec(),
                tweak: Tweak::None,
            }],
            caveats: Caveats::default(),
        };
        Ok(Decoded { transaction, remarks: Remarks::default() })
    }

    fn assemble(
        &self,
        _: &WalletRef<'_>,
        raw: &[u8],
        signatures: &[Vec<u8>],
    ) -> Result<Vec<u8>, AssembleError> {
        let signature = signature_of_64_bytes(single_signature(signatures)?)?;
        Ok([raw, signature.as_slice()].concat())
    }

    fn transaction_hash(&self, signed: &[u8]) -> Option<String> {
        let (raw, _) = signed.split_last_chunk::<64>()?;
        Payment::parse(raw).map(|_| hex::encode(Sha256::digest(raw)))
    }
}
