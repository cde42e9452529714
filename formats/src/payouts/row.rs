//! Reads the payment of one row, and checks it against the policy's wallets and assets.

use quorate_policy::{
    amount::Amount,
    chain::{Chain, implementation},
    deposit::SenderError,
    document::{
        Document,
        units::{format::network_unit, written::WrittenAmount},
    },
    id::WalletId,
    intent::MAX_NOTE,
    payload::TransferIntent,
    prepare::prepare,
    text::{check_line, composed},
    wallet_selector::wallet_id,
};

use super::{
    Payment, Payout, PayoutOptions,
    assets::{self, Unit},
    columns::{Column, Columns},
    keys::KeySource,
    unread::Paid,
};
use crate::{
    address_book::entry::read_recipient,
    message::quoted,
    number::{AmountCell, DecimalMark},
    statement::decimal,
    table::{Row, refuse_rounded},
};

/// The unit and the amount of a row.
struct RowAmount {
    unit: Unit,
    amount: Amount,
    /// The amount with its symbol, in the notation of the policy.
    stated: String,
}

pub(super) struct RowReader<'a> {
    pub(super) columns: &'a Columns<'a>,
    pub(super) policy: &'a Document,
    pub(super) options: &'a PayoutOptions<'a>,
    pub(super) keys: KeySource<'a>,
    pub(super) mark: Option<DecimalMark>,
}

impl RowReader<'_> {
    /// Returns a row's payout, and the parts of it that the row's other cells must agree with.
    pub(super) fn read(&self, row: &Row<'_>) -> Result<(Payout, Paid), String> {
        assets::refuse_nft(self.columns, row)?;
        self.columns.check(row)?;
        let cell = |column| self.columns.cell(row, column);

        let wallet = match (cell(Column::Wallet), self.options.wallet) {
            ("", None) => {
                return Err("no wallet given; pass --wallet, or add a column `wallet`".into());
            }
            ("", Some(wallet)) | (wallet, _) => wallet,
        };
        let chain = self.chain(wallet)?;
        let named = cell(Column::Chain);
        if !named.is_empty() && !chain.is_named(named) {
            return Err(format!(
                "the row names chain {}, but wallet {wallet} is on {chain}",
                quoted(named)
            ));
        }

        let RowAmount { unit, amount, stated } = self.amount(row, chain)?;
        let asset = unit.asset;
        let recipient = read_recipient(cell(Column::Recipient), chain, Some((asset, amount)))
            .map_err(|error| error.message)?;
        assets::refuse_token_as_recipient(self.columns, self.policy, chain, recipient)?;

        let fee_cap = self.options.fee_cap.unwrap_or_default();
        let prepared = prepare(self.policy, wallet, &stated, &recipient.to_string(), fee_cap)
            .map_err(|error| error.to_string())?;
        let payment = Payment {
            chain: chain.to_string(),
            asset: asset.to_string(),
            amount: amount.to_string(),
            recipient: recipient.to_string(),
            memo: checked_memo(cell(Column::Memo), chain, prepared.transfer)?,
        };

        let payout = Payout {
            line: row.line,
            wallet: wallet.to_owned(),
            stated_amount: stated,
            idempotency_key: self.keys.key(&payment, cell(Column::Reference))?,
            note: checked_note(cell(Column::Name), cell(Column::Note))?,
            payment,
            chain,
            asset,
            amount,
        };
        Ok((payout, Paid { chain, unit, recipient }))
    }

    fn chain(&self, selector: &str) -> Result<Chain, String> {
        let id = wallet_id(selector);
        match WalletId::parse(id).ok().and_then(|id| self.policy.wallets().get(&id)) {
            Some(wallet) => Ok(wallet.chain),
            None => Err(SenderError::UnknownWallet(id.to_owned()).to_string()),
        }
    }

    fn amount(&self, row: &Row<'_>, chain: Chain) -> Result<RowAmount, String> {
        let text = self.columns.cell(row, Column::Amount);
        let invalid = |cause: &str| format!("amount {} {cause}", quoted(text));
        let cell = AmountCell::parse(text).map_err(invalid)?;
        let number = cell.number(self.mark).map_err(invalid)?;

        let default = self.options.asset;
        let unit =
            assets::unit_of_row(self.policy, chain, self.columns, row, cell.symbol, default)?;
        let asset = unit.asset;
        let (symbol, decimals) = network_unit(self.policy, chain, asset).ok_or_else(|| {
            format!(
                "the policy does not name token {asset} on {chain}, so its decimals are unknown; check the address, or add the token with `quorate wallet asset add`"
            )
        })?;

        let (name, places) =
            unit.subunit.map_or((symbol, decimals), |subunit| (subunit.name, subunit.decimals));
        let amount = WrittenAmount::parse(&format!("{number} {name}"))
            .and_then(|written| written.in_unit(name, places))
            .map_err(|error| format!("invalid amount: {error}"))?;
        let stated = format!("{} {symbol}", decimal(&amount.to_string(), decimals.into()));
        Ok(RowAmount { unit, amount, stated })
    }
}

fn checked_memo(cell: &str, chain: Chain, intent: TransferIntent) -> Result<String, String> {
    refuse_rounded("memo", cell)?;
    if !cell.is_empty() && !implementation(chain.family()).has_memos() {
        return Err(format!(
            "{chain} has no memos; if it is for the approvers, rename the column to `note`"
        ));
    }
    let payload = TransferIntent { memo: cell.to_owned(), ..intent }.encode();
    TransferIntent::decode(&payload).map(|intent| intent.memo).map_err(|error| error.to_string())
}

/// Joins the name and the note on one line.
fn checked_note(name: &str, note: &str) -> Result<String, String> {
    let mut parts =
        Vec::from([name, note].map(|cell| Vec::from_iter(cell.split_whitespace()).join(" ")));
    parts.retain(|part| !part.is_empty());

    let note = composed(&parts.join(": "));
    if note.contains(char::REPLACEMENT_CHARACTER) {
        return Err("the name or note is not valid UTF-8; save the file as CSV UTF-8".to_owned());
    }
    if note.len() > MAX_NOTE {
        return Err(format!("the name and note have more than {MAX_NOTE} bytes; shorten them"));
    }
    check_line(&note).map_err(|error| format!("the name or note: {error}"))?;
    Ok(note)
}
