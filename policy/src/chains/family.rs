//! The interface that every chain family implements.
//!
//! Code outside a family's folder reaches the chain only through [`ChainFamily`]. A *hook* is an
//! optional capability, and is `None` if the family lacks it.
//!
//! A *transfer* here is one effect that rules match and limits count. A *signing task* is one
//! message to sign. A *conflict key* is a nonce or coin that only one transaction can use. The
//! *summary* is the text that approvers read and sign.

use core::panic::RefUnwindSafe;

use super::address::AddressError;
use super::attempts::TransferSupport;
use super::context::DecodeContext;
use super::hooks::{
    ContractCalls, FileFormats, LateBinding, MessageFormat, Syntax, TokenAccounts, Validity,
};
use super::refusal::DecodeError;
use super::transaction::{AssembleError, Remarks, Scheme, Transaction, WalletKeys};
use super::types::{Address, Chain, Coin, Family, Kind, SpellingError};

/// A group of chains that share a transaction format and an address format.
///
/// Methods that take a chain or a wallet are called only with those of this family. All methods are
/// pure, and none may panic on any input.
pub trait ChainFamily: Sync + RefUnwindSafe {
    /// Returns the fixed properties of the family.
    fn info(&self) -> &'static FamilyInfo;

    /// Parses the part of a chain name after the colon. Each chain has one canonical name.
    fn parse_network(&self, name: &str) -> Option<Chain>;

    /// Returns the native coin of a chain.
    fn coin(&self, chain: Chain) -> Coin;

    /// Returns the name of a chain in version 2 of transaction summaries. No two chains may have
    /// the same name. It is signed, so it must not change once released.
    fn network_name(&self, chain: Chain) -> String {
        let id = chain.to_string();
        let network = id.split_once(':').map_or(id.as_str(), |(_, network)| network);
        format!("{} {network}", self.info().name)
    }

    /// Returns the symbol of the native coin in version 2 of transaction summaries, unless the
    /// policy gives it one. It is signed, so it must not change once released.
    fn coin_symbol(&self, chain: Chain) -> &'static str {
        self.coin(chain).name
    }

    /// Decodes an address. The caller rejects the result unless it displays as exactly `text`.
    ///
    /// Ledger rows and block lists hold addresses without a chain, so no text may be an address of
    /// two families.
    fn parse_address(&self, text: &str) -> Option<Address>;

    /// Returns the correct spelling if `text` differs from an address only in letter case.
    fn correct_address(&self, _text: &str) -> Option<SpellingError<Address>> {
        None
    }

    /// Returns whether an address of this family is valid on one of its chains.
    fn is_on_network(&self, _address: &Address, _chain: Chain) -> bool {
        true
    }

    /// Derives the address of a public key.
    ///
    /// # Errors
    /// [`AddressError::Scheme`] for a scheme that the family does not use, [`AddressError::Key`]
    /// for an invalid key.
    fn address_of(
        &self,
        chain: Chain,
        scheme: Scheme,
        public_key: &[u8],
    ) -> Result<Address, AddressError>;

    /// Returns another address that the same key can spend from, if `address` reveals one. Deny
    /// rules and block lists match both.
    fn same_key_address(&self, _address: &Address, _chain: Chain) -> Option<Address> {
        None
    }

    /// Decodes an unsigned transaction. Transfers and signing tasks must come from the same pass
    /// over `raw`, so that the signatures cover exactly what the policy evaluated (attack A100 in
    /// `docs/internals/attacks.md`).
    ///
    /// # Errors
    /// [`DecodeError::Key`] if the wallet's key does not fit the family; otherwise the first reason
    /// found. Anything that the decoder does not fully understand is refused.
    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError>;

    /// Builds the signed transaction from signatures in task order, without verifying them.
    ///
    /// # Errors
    /// [`AssembleError`] if the number or format of the signatures is wrong. The caller has checked
    /// that [`decode`](Self::decode) accepts `raw` in the wallet's context.
    fn assemble(
        &self,
        wallet: &WalletRef<'_>,
        raw: &[u8],
        signatures: &[Vec<u8>],
    ) -> Result<Vec<u8>, AssembleError>;

    /// Returns the hash of a signed transaction as explorers show it, or `None` if it has none.
    fn transaction_hash(&self, signed: &[u8]) -> Option<String>;

    /// Returns whether a transaction signed for one of these chains is valid on the other. If so, a
    /// policy may not use one key on both.
    fn shares_transactions(&self, _one: Chain, _other: Chain) -> bool {
        true
    }

    /// Returns whether a chain that shares no transactions with the main network is known to be a
    /// test network.
    fn is_known_test_network(&self, _chain: Chain) -> bool {
        false
    }

    /// Returns whether a signature of another family's wallet can move funds on this family's
    /// chains. If so, a policy may not use one key in both.
    fn accepts_signatures_of(&self, _other: Family) -> bool {
        false
    }

    /// Returns whether its decoders report what a signature does. If not, a key that has served this
    /// family never serves another, and only a rule that names a wallet allows its requests.
    fn decodes_effects(&self) -> bool {
        true
    }

    /// Returns the period in which the chain accepts an unsigned transaction, if it states one as a
    /// time. Decoders have no clock, so evaluation checks it.
    fn validity(&self, _raw: &[u8]) -> Option<Validity> {
        None
    }

    /// Returns whether the chain charges fees that no field of a transaction bounds, for which a
    /// wallet may state a `fee_allowance`.
    fn has_fee_allowance(&self) -> bool {
        false
    }

    /// Returns the notation of its names, if it is an optional family.
    fn syntax(&self) -> Option<Syntax> {
        None
    }

    /// Returns the hook for reading the files of the family's tools.
    fn file_formats(&self) -> Option<&dyn FileFormats> {
        None
    }

    /// Says how to split a transaction that is too large for a request.
    fn split_advice(&self, _raw: &[u8]) -> Option<String> {
        None
    }

    /// Returns whether the decoder reports a destination tag or memo, which an entry of an address
    /// list can then require.
    fn has_memos(&self) -> bool {
        false
    }

    /// Returns whether the decoder reports stake merges, which need a rule for their destination.
    fn has_stake_merges(&self) -> bool {
        false
    }

    /// Returns whether a transaction pool that holds `old` rejects `new` for raising the fee too
    /// little. False unless both are unsigned transactions of this family.
    fn is_underpriced_replacement(&self, _old: &[u8], _new: &[u8]) -> bool {
        false
    }

    /// Returns the hook for tokens that are held in accounts derived from their owner.
    fn token_accounts(&self) -> Option<&dyn TokenAccounts> {
        None
    }

    /// Returns the hook for transfer requests: payments whose transaction a relayer builds.
    fn transfers(&self) -> Option<&dyn TransferSupport> {
        None
    }

    /// Returns the hook for signed messages.
    fn messages(&self) -> Option<&dyn MessageFormat> {
        None
    }

    /// Returns the hook for rules that name contracts.
    fn contracts(&self) -> Option<&dyn ContractCalls> {
        None
    }

    /// Returns the hook for transactions that get their blockhash after approval.
    fn late_binding(&self) -> Option<&dyn LateBinding> {
        None
    }
}

/// The fixed properties of a [`ChainFamily`].
#[derive(Debug)]
pub struct FamilyInfo {
    /// The family's identifier.
    pub family: Family,
    /// The part of its chain names before the colon, such as `bitcoin`.
    pub prefix: &'static str,
    /// The name in messages, such as `Bitcoin`.
    pub name: &'static str,
    /// The indefinite article before [`name`](Self::name): `a` or `an`.
    pub article: &'static str,
    /// The form of an unsigned transaction in messages, such as `a PSBT`.
    pub payload: &'static str,
    /// One full chain name for each way of writing a key's address, the main network first.
    pub address_networks: &'static [&'static str],
    /// The signature schemes that its wallets may use.
    pub schemes: &'static [Scheme],
    /// The transfer kinds that its decoders produce. EVM chains leave out `stake`, so that
    /// `transfer` does not imply it.
    pub kinds: &'static [Kind],
    /// Whether a pending payment can be replaced by one with a higher fee.
    pub has_replacements: bool,
    /// Whether every transaction has a conflict key. Messages never have one.
    pub always_has_conflict_key: bool,
    /// Whether a wallet also owns the keys below its derivation path.
    pub owns_child_keys: bool,
    /// Whether the transaction hash is a signature, and so as sensitive as the signed transaction.
    pub hash_is_signature: bool,
}

/// The wallet that is asked to sign.
#[derive(Clone, Copy)]
pub struct WalletRef<'a> {
    /// The wallet's chain.
    pub chain: Chain,
    /// The public keys of the stored key and its children.
    pub keys: &'a dyn WalletKeys,
    /// The wallet's derivation path below the stored key.
    pub path: &'a [u32],
    /// The summary version and the policy.
    pub context: DecodeContext<'a>,
}

impl WalletRef<'_> {
    /// Returns the public key at the wallet's path, if it is a key of `scheme`.
    pub(crate) fn public_key(&self, scheme: Scheme) -> Result<Vec<u8>, DecodeError> {
        if self.keys.scheme() != Some(scheme) {
            return Err(DecodeError::Key);
        }
        self.keys.public_key_at(self.path).ok_or(DecodeError::Key)
    }

    /// Returns the address at the wallet's path.
    pub(crate) fn address(&self) -> Result<Address, DecodeError> {
        let scheme = self.keys.scheme().ok_or(DecodeError::Key)?;
        let key = self.public_key(scheme)?;
        self.chain
            .implementation()
            .address_of(self.chain, scheme, &key)
            .map_err(|_| DecodeError::Key)
    }
}

impl core::fmt::Debug for WalletRef<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let Self { chain, path, .. } = self;
        f.debug_struct("WalletRef")
            .field("chain", chain)
            .field("path", path)
            .finish_non_exhaustive()
    }
}

/// The result of a decoder. Other crates cannot construct one.
#[derive(Clone, Debug)]
pub struct Decoded {
    pub(crate) transaction: Transaction,
    /// The facts that evaluation needs besides the transfers.
    pub(crate) remarks: Remarks,
}

/// Returns the signature of a transaction or message that takes exactly one.
pub(crate) fn single_signature(signatures: &[Vec<u8>]) -> Result<&[u8], AssembleError> {
    match signatures {
        [signature] => Ok(signature),
        _ => Err(AssembleError::Count { needed: 1, got: signatures.len() }),
    }
}

/// Checks the length of the only signature, for formats that take 64 bytes.
pub(super) fn signature_of_64_bytes(signature: &[u8]) -> Result<&[u8; 64], AssembleError> {
    let wrong = AssembleError::Signature { index: 0, why: "it does not have 64 bytes" };
    signature.try_into().map_err(|_| wrong)
}
