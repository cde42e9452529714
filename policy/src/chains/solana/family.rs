//! Solana's implementation of [`ChainFamily`].
//!
//! A family is a group of chains with one transaction format, and the rest of the crate reaches
//! their decoder and addresses through it.
//!
//! `Remarks` are facts for evaluation, and `Caveats` are details for approvers. A *headline*
//! (`Wording`) describes one transfer to approvers in a line. A message is *open* if its blockhash
//! is filled in after approval. A *marker* is an empty account that each of a relayer's
//! transactions for one transfer creates, so that only one can succeed.

use std::collections::BTreeMap;

use super::attempt::SolanaTransfers;
use super::build::NONCE_ACCOUNT_LAMPORTS;
use super::derive::{TokenProgram, associated_token_account, is_possible_key};
use super::draft::MessageEffects;
use super::known::NATIVE_MINTS;
use super::message::OffchainMessages;
use super::{DecodedMessage, OPEN, decode_message, signed};
use crate::base::amount::Amount;
use crate::chains::address::AddressError;
use crate::chains::attempts::TransferSupport;
use crate::chains::conflict::ConflictKey;
use crate::chains::context::SummaryVersion;
use crate::chains::family::{
    ChainFamily, Decoded, FamilyInfo, WalletRef, signature_of_64_bytes, single_signature,
};
use crate::chains::hooks::{Bound, LateBinding, MessageFormat, TokenAccounts};
use crate::chains::refusal::DecodeError;
use crate::chains::token_address;
use crate::chains::transaction::wording::Wording;
use crate::chains::transaction::{
    AssembleError, Caveats, Hash, Remarks, Scheme, Task, Transaction, Tweak, Violation,
};
use crate::chains::types::{Address, Chain, Coin, Family, Kind};

const TOKEN_PROGRAMS: [TokenProgram; 2] = [TokenProgram::Token, TokenProgram::Token2022];

pub(in crate::chains) struct Solana;

impl ChainFamily for Solana {
    fn info(&self) -> &'static FamilyInfo {
        &FamilyInfo {
            family: Family::Solana,
            prefix: "solana",
            name: "Solana",
            article: "a",
            payload: "a Solana message or transaction",
            address_networks: &["solana:mainnet"],
            schemes: &[Scheme::Ed25519],
            kinds: &[
                Kind::Message,
                Kind::OwnAccount,
                Kind::SplTransfer,
                Kind::Stake,
                Kind::Transfer,
            ],
            has_replacements: false,
            always_has_conflict_key: false,
            owns_child_keys: false,
            hash_is_signature: true,
        }
    }

    fn parse_network(&self, name: &str) -> Option<Chain> {
        match name {
            "devnet" => Some(Chain::SolanaDevnet),
            "localnet" => Some(Chain::SolanaLocalnet),
            "mainnet" => Some(Chain::SolanaMainnet),
            _ => None,
        }
    }

    fn coin(&self, _: Chain) -> Coin {
        Coin { decimals: 9, name: "SOL", base_unit: "lamports" }
    }

    fn parse_address(&self, text: &str) -> Option<Address> {
        // 32 bytes take at most 44 characters.
        if text.len() > 44 {
            return None;
        }
        let mut bytes = [0; 32];
        matches!(bs58::decode(text).onto(&mut bytes), Ok(32)).then_some(Address::Solana(bytes))
    }

    fn address_of(
        &self,
        _: Chain,
        scheme: Scheme,
        public_key: &[u8],
    ) -> Result<Address, AddressError> {
        if scheme != Scheme::Ed25519 {
            return Err(AddressError::Scheme);
        }
        public_key.try_into().map(Address::Solana).map_err(|_| AddressError::Key)
    }

    fn decode(&self, wallet: &WalletRef<'_>, raw: &[u8]) -> Result<Decoded, DecodeError> {
        let DecodedMessage { effects, fee_payer, fee_max, blockhash } =
            decode_message(raw, &public_key(wallet)?, &|to| is_main_address(wallet, to))?;

        let wordings = match wallet.context.version {
            SummaryVersion::V1 if effects.headlines.is_empty() => BTreeMap::new(),
            // Refuse a message that needs its own headlines: version 1 of the summary would call a
            // split or a merge a withdrawal.
            SummaryVersion::V1 => return Err(super::SolanaRefusal::SummaryVersion.into()),
            SummaryVersion::V2 => wordings(&effects),
        };
        let nonce = effects.nonce_account.map(|account| ConflictKey::DurableNonce {
            chain: wallet.chain,
            account,
            value: blockhash,
        });

        let mut remarks = Remarks {
            is_open: blockhash == OPEN,
            is_attempt_only: effects.marker.is_some(),
            fee_payer: Some(fee_payer),
            rent_transfers: effects.rent_transfers,
            stake_merges: effects.stake_merges,
            violation: effects.overfunded_nonce.map(overfunded_nonce),
            ..Remarks::default()
        };
        // `mention` has the text searched for block-listed addresses.
        for reference in &effects.references {
            remarks.calls.mention("a reference account", reference.to_string().as_bytes());
        }
        if let Some(memo) = &effects.memo {
            remarks.calls.mention("the memo", memo.as_bytes());
        }

        let transaction = Transaction {
            transfers: effects.transfers,
            fee_max,
            rent: Amount::from_u64(effects.rent),
            conflicts: nonce.into_iter().collect(),
            rendering: effects.lines,
            caveats: Caveats {
                decimals: effects.decimals,
                token_owners: effects.token_owners,
                // A recipient may also decide by a reference whom to credit.
                has_memo: effects.memo.is_some() || !effects.references.is_empty(),
                memo: effects.memo,
                wordings,
                ..Caveats::default()
            },
            tasks: vec![task(wallet.path, raw)],
        };
        Ok(Decoded { transaction, remarks })
    }

    fn assemble(
        &self,
        wallet: &WalletRef<'_>,
        raw: &[u8],
        signatures: &[Vec<u8>],
    ) -> Result<Vec<u8>, AssembleError> {
        let signature = signature_of_64_bytes(single_signature(signatures)?)?;
        Ok(super::assemble_for(raw, &public_key(wallet)?, signature).map_err(DecodeError::from)?)
    }

    /// Returns the fee payer's signature, or `None` while that is missing.
    fn transaction_hash(&self, signed: &[u8]) -> Option<String> {
        let first = signed::first_signature(signed)?;
        (*first != [0; 64]).then(|| bs58::encode(first).into_string())
    }

    fn has_memos(&self) -> bool {
        true
    }

    fn has_stake_merges(&self) -> bool {
        true
    }

    fn token_accounts(&self) -> Option<&dyn TokenAccounts> {
        Some(self)
    }

    fn transfers(&self) -> Option<&dyn TransferSupport> {
        Some(&SolanaTransfers)
    }

    fn messages(&self) -> Option<&dyn MessageFormat> {
        Some(&OffchainMessages)
    }

    fn late_binding(&self) -> Option<&dyn LateBinding> {
        Some(self)
    }
}

impl TokenAccounts for Solana {
    fn asset_prefix(&self) -> &'static str {
        "spl:"
    }

    fn programs(&self) -> usize {
        TOKEN_PROGRAMS.len()
    }

    fn derive(&self, owner: &Address, mint: &Address, program: usize) -> Option<Address> {
        associated_token_account(owner, mint, *TOKEN_PROGRAMS.get(program)?)
    }

    /// Associated token accounts are off the curve, so that no key can sign for them.
    fn may_be_derived(&self, address: &Address) -> bool {
        !is_possible_key(address)
    }

    fn native_mints(&self) -> &'static [Address] {
        &NATIVE_MINTS
    }
}

impl LateBinding for Solana {
    fn is_open(&self, raw: &[u8]) -> bool {
        super::is_open(raw)
    }

    fn bind(&self, raw: &[u8], blockhash: &[u8; 32]) -> Result<Vec<u8>, DecodeError> {
        Ok(super::with_blockhash(raw, blockhash)?)
    }

    fn task(&self, bound: Bound<'_>) -> Task {
        task(bound.path, bound.raw)
    }

    fn blockhash_of(&self, signed: &[u8]) -> Option<[u8; 32]> {
        super::blockhash_of(signed)
    }
}

/// Returns the headlines that replace the default ones, by the index of their transfer.
fn wordings(effects: &MessageEffects) -> BTreeMap<usize, Wording> {
    let mut wordings = BTreeMap::new();
    for (index, transfer) in effects.transfers.iter().enumerate() {
        if let Some(headline) = effects.headlines.get(&transfer.instruction) {
            wordings.insert(index, headline.clone());
        } else if token_address(transfer.asset).is_some_and(|mint| NATIVE_MINTS.contains(&mint)) {
            wordings.insert(index, Wording::new("{amount}, which is wrapped SOL, to {to}"));
        }
    }
    wordings
}

/// Returns whether `address` is the wallet's main address, when one of its deposit addresses sends.
/// Clients verify signatures without the policy, and then accept any ancestor of the sending key. A
/// main address that is not an ancestor is therefore never accepted.
fn is_main_address(wallet: &WalletRef<'_>, address: &Address) -> bool {
    let mut ancestors = (0..wallet.path.len()).filter_map(|len| wallet.path.get(..len));
    ancestors.any(|path| {
        wallet.context.policy.is_none_or(|policy| policy.path == path)
            && WalletRef { path, ..*wallet }.address().is_ok_and(|ancestor| ancestor == *address)
    })
}

fn public_key(wallet: &WalletRef<'_>) -> Result<[u8; 32], DecodeError> {
    wallet.public_key(Scheme::Ed25519)?.try_into().map_err(|_| DecodeError::Key)
}

/// Returns the task that signs `raw` itself, as both transactions and messages require.
pub(super) fn task(path: &[u32], raw: &[u8]) -> Task {
    Task {
        scheme: Scheme::Ed25519,
        path: path.to_vec(),
        hash: Hash::None,
        message: raw.to_vec(),
        tweak: Tweak::None,
    }
}

fn overfunded_nonce(account: Address) -> Violation {
    Violation {
        message: format!(
            "nonce account {account} gets more than its rent and has a key of its own, which could spend the rest as fees"
        ),
        remedy: format!(
            "fund it with at most {NONCE_ACCOUNT_LAMPORTS} lamports, or create it with a seed: quorate wallet nonce-account create"
        ),
    }
}
