//! Counts what a payload spends, as evaluation does, for a signer that has limits but no policy.

use std::collections::BTreeMap;

use ruint::aliases::U256;

use crate::base::amount::Amount;
use crate::base::id::{RuleId, WalletId};
use crate::base::path::{parse_path, path_text};
use crate::chains::calls::definition::FunctionDefinition;
use crate::chains::context::entries::{AssetEntry, SmartAccounts};
use crate::chains::context::queries::PolicyQueries;
use crate::chains::context::{DecodeContext, SummaryVersion, WalletPolicy};
use crate::chains::evm::accounts::safe::EXEC_TRANSACTION;
use crate::chains::evm::decoder::suffix::split_calldata;
use crate::chains::family::WalletRef;
use crate::chains::payload::PayloadKind;
use crate::chains::refusal::DecodeError;
use crate::chains::solana::plain_text;
use crate::chains::transaction::change::{GAP_LIMIT, PAYS_NOBODY};
use crate::chains::transaction::{Remarks, Transaction, Transfer, WalletKeys};
use crate::chains::types::{Address, Asset, Chain, Family, Kind, Selector};
use crate::chains::{message, token_address};
use crate::rules::decode::counting::add_outflows;
use crate::rules::decode::decode_with_remarks;
use crate::rules::document::asset::{check_decimals, check_on_chain, parse_name};
use crate::rules::document::units::format::{in_unit, network_unit_among};
use crate::rules::evaluate::request::add_up;

/// The most calldata before a suffix: a selector and 16 words.
const MAX_SUFFIXED_CALL: usize = 516;

/// A decoded payload and the amounts that limits count for it.
#[derive(Clone, Debug)]
pub struct Spending {
    /// The payload, in version 2 of the summary.
    pub transaction: Transaction,
    /// The outflow of each asset. That of the native coin includes the highest fee and the rent.
    pub totals: BTreeMap<Asset, Amount>,
    /// Whether it has an unknown call or unknown typed data, so that it may spend more.
    pub has_unknown_effect: bool,
}

impl Spending {
    /// Makes this the spending of `raw`, after an equivalent payload was decoded in its place.
    fn signing(mut self, raw: &[u8]) -> Self {
        for task in &mut self.transaction.tasks {
            task.message = raw.to_vec();
        }
        self
    }
}

/// The reason why a payload cannot be counted.
#[derive(Clone, Debug, thiserror::Error)]
pub enum SpendingError {
    /// The decoder refuses it.
    #[error(transparent)]
    Refused(#[from] DecodeError),
    /// It has an effect that no wallet may have.
    #[error("{0}")]
    Violation(String),
}

/// The names and decimals of assets, which also decide how token ids are counted.
#[derive(Clone, Debug, Default)]
pub struct AssetList(Vec<AssetEntry>);

impl AssetList {
    /// Adds an entry, under the rules for a policy's `[[asset]]`.
    ///
    /// # Errors
    /// The rule that the entry breaks.
    pub fn add(
        &mut self,
        (chain, asset): (Chain, Asset),
        name: &str,
        decimals: u8,
    ) -> Result<(), String> {
        let name = parse_name(name)?;
        let decimals = check_decimals(decimals.into())?;
        let entry = AssetEntry { chain, asset, name, decimals };
        check_on_chain(&entry)?;

        let mut on_chain = self.0.iter().filter(|known| known.chain == chain);
        if on_chain
            .any(|known| known.asset == asset || known.name.eq_ignore_ascii_case(&entry.name))
        {
            return Err("an earlier entry has this asset or name; remove one".to_owned());
        }
        self.0.push(entry);
        Ok(())
    }

    /// Returns the symbol and the decimals of an asset, unless it is a token without an entry.
    #[must_use]
    pub fn unit(&self, chain: Chain, asset: Asset) -> Option<(&str, u8)> {
        network_unit_among(&self.0, chain, asset)
    }

    /// Formats an amount with its asset's symbol, or else with the asset itself.
    #[must_use]
    pub fn format(&self, chain: Chain, asset: Asset, amount: u128) -> String {
        in_unit(self.unit(chain, asset), asset, Amount::from_u256(U256::from(amount)))
    }

    /// Counts an EVM transaction whose call of a known function has bytes after its arguments, and
    /// returns those bytes. Use it only after [`Self::count`] has refused the arguments.
    #[must_use]
    pub fn count_with_suffix(
        &self,
        chain: Chain,
        raw: &[u8],
        keys: &dyn WalletKeys,
        path: &[u32],
    ) -> Option<(Spending, Vec<u8>)> {
        // Arguments must be canonically encoded, so at most one length decodes.
        let lengths = (4..=MAX_SUFFIXED_CALL).step_by(32);
        lengths.map_while(|len| split_calldata(raw, len)).find_map(|(shortened, suffix)| {
            let spending = self.count(chain, &shortened, keys, path).ok()?;
            Some((spending.signing(raw), suffix))
        })
    }

    /// Decodes a transaction or message for the wallet at `path`, and counts it. Never panics.
    ///
    /// # Errors
    /// [`SpendingError`].
    pub fn count(
        &self,
        chain: Chain,
        raw: &[u8],
        keys: &dyn WalletKeys,
        path: &[u32],
    ) -> Result<Spending, SpendingError> {
        if PayloadKind::of(raw).is_some() {
            return Err(violation("this is a relayer's payload; send the transaction itself"));
        }

        if chain.family() == Family::Solana
            && let Some(text) = plain_text::read(raw)
        {
            plain_text::check(text).map_err(violation)?;
            let offchain = message::from_text(Family::Solana, text);
            return Ok(self.count(chain, &offchain, keys, path)?.signing(raw));
        }

        let id = WalletId::parse("wallet").map_err(violation)?;
        let policy = WalletPolicy {
            id: &id,
            path,
            key_id: &[0; 32],
            kinds: &Kind::ALL.into(),
            children: None,
            max_change_index: None,
            fee_allowance: None,
            default_fee_cap: Amount::ZERO,
            assets: &self.0,
            smart_accounts: &SmartAccounts::new(),
            queries: &OnlyLimits,
        };
        let context = DecodeContext { version: SummaryVersion::V2, policy: Some(policy) };
        let wallet = WalletRef { chain, keys, path, context };
        let (mut transaction, mut remarks) = decode_with_remarks(&wallet, raw)?;
        add_outflows(&wallet, &mut transaction, &mut remarks)?;
        check_violations(&remarks)?;
        count_distant_change(&wallet, &remarks, &mut transaction)?;

        let (_, totals) = add_up(&id, chain, &transaction, &remarks, &remarks.vault_payments)
            .map_err(|reason| violation(reason.message))?;
        let has_unknown_effect = has_unknown_effect(&transaction, &remarks);
        Ok(Spending { transaction, totals, has_unknown_effect })
    }
}

/// Checks that a limit on this asset would count something on this chain.
///
/// # Errors
/// The reason why it would not.
pub fn check_limited_asset(chain: Chain, asset: Asset) -> Result<(), &'static str> {
    if token_address(asset).is_some_and(|token| !token.is_on(chain)) {
        return Err("the token does not belong to this chain; correct one of them");
    }
    if chain.implementation().contracts().and_then(|hook| hook.coin_token(chain)) == Some(asset) {
        return Err("this token is the chain's coin; name the asset \"native\"");
    }
    Ok(())
}

/// Reads a wallet's path as a policy writes it.
///
/// # Errors
/// The expected form.
pub fn wallet_path(text: &str) -> Result<Vec<u32>, &'static str> {
    parse_path(text)
}

fn violation(message: impl core::fmt::Display) -> SpendingError {
    SpendingError::Violation(message.to_string())
}

fn check_violations(remarks: &Remarks) -> Result<(), SpendingError> {
    if let Some(found) = &remarks.violation {
        return Err(violation(format!("{}; {}", found.message, found.remedy)));
    }
    if remarks.is_attempt_only {
        return Err(violation("only a relayer may create or reclaim a marker; use another seed"));
    }
    Ok(())
}

/// Counts the gain of each address above the gap limit as a payment. Wallet software does not scan
/// that far, so a thief could otherwise put any amount out of the owner's sight.
fn count_distant_change(
    wallet: &WalletRef<'_>,
    remarks: &Remarks,
    transaction: &mut Transaction,
) -> Result<(), DecodeError> {
    for (path, change) in &remarks.terms.change {
        let is_distant = matches!(path.strip_prefix(wallet.path), Some([.., (GAP_LIMIT..)]));
        if !is_distant || change.gain == 0 {
            continue;
        }

        // The zero transfer stands for a transaction that pays nobody.
        transaction.transfers.retain(|transfer| !transfer.is_empty());
        transaction.rendering.retain(|line| line != PAYS_NOBODY);
        transaction.transfers.push(Transfer {
            kind: Kind::Transfer,
            asset: Asset::Native,
            from: wallet.address()?,
            to: change.address,
            amount: Amount::from_u64(change.gain),
            instruction: change.output,
            selector: None,
        });
        transaction.rendering.push(format!(
            "{} satoshi of change at {} count as a payment, because its index is {GAP_LIMIT} or more",
            change.gain,
            path_text(path)
        ));
    }
    Ok(())
}

fn has_unknown_effect(transaction: &Transaction, remarks: &Remarks) -> bool {
    let mut kinds = transaction.transfers.iter().map(|transfer| transfer.kind);
    // Any contract can have the selector of a Safe's `execTransaction`.
    let mut selectors = remarks.calls.frames().iter().filter_map(|frame| frame.selector);
    kinds.any(|kind| matches!(kind, Kind::ContractCall | Kind::TypedData))
        || selectors.any(|selector| selector == Selector(EXEC_TRANSACTION))
}

/// The answers of a policy that limits every asset and has no other rule.
#[derive(Debug)]
struct OnlyLimits;

impl PolicyQueries for OnlyLimits {
    fn paths_of_key(&self, _: &[u8; 32]) -> Vec<&[u32]> {
        Vec::new()
    }

    fn function(&self, _: &WalletId, _: &Address, _: Selector) -> Option<FunctionDefinition<'_>> {
        None
    }

    fn names_coin(&self, _: &WalletId) -> bool {
        true
    }

    fn restricts_token_only(&self, _: &WalletId, _: Asset) -> Option<&RuleId> {
        None
    }

    fn bounds_amount(&self, _: &WalletId, _: Asset) -> bool {
        true
    }

    fn restricts_amount(&self, _: &WalletId, _: Asset) -> bool {
        false
    }
}
