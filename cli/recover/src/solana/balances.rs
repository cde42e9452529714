//! Reads the CSV file of the Solana balances to sweep. One problem refuses the whole file.

use std::{collections::BTreeSet, path::Path};

use quorate_formats::table::{Row, Table};
use quorate_policy::{chain::Address, solana::TokenProgram};

use crate::{Error, RecoveredWallet, input};

/// The columns, in order. A file with only SOL may end after the second.
const COLUMNS: [&str; 5] = ["address", "amount", "mint", "decimals", "program"];

/// The most balances of one run. All must be sent before their blockhash expires.
const MAX_ROWS: usize = 1000;

const MAX_FILE: u64 = 1 << 20;

/// The whole balance of one asset at one address of the wallet.
#[derive(Debug)]
pub struct Balance {
    pub(super) line: usize,
    /// The address of the wallet that holds it.
    pub owner: Address,
    /// In lamports, or in the token's base units.
    pub(super) amount: u64,
    /// `None` for SOL.
    pub token: Option<Token>,
}

/// A token, with the facts that a transfer must state.
#[derive(Clone, Copy, Debug)]
pub struct Token {
    /// The token's mint.
    pub mint: Address,
    pub(super) decimals: u8,
    pub(super) program: TokenProgram,
}

/// Parses 32 bytes in base58: an address or a blockhash.
pub(super) fn base58(name: &str, text: &str) -> Result<[u8; 32], String> {
    let mut bytes = [0; 32];
    match bs58::decode(text.trim()).onto(&mut bytes) {
        Ok(32) => Ok(bytes),
        // The text may be a secret key, so it is not quoted.
        _ => Err(format!("{name} is not 32 bytes in base58")),
    }
}

/// Reads the balances of a wallet.
///
/// # Errors
/// A row is malformed, repeated, or for an address outside the wallet.
pub fn read(path: &Path, wallet: &RecoveredWallet) -> Result<Vec<Balance>, Error> {
    let invalid = |cause: &dyn std::fmt::Display| {
        Error::invalid(format_args!("{}: {cause}", path.display())).hint(format_args!(
            "write the heading {}, then one row for each balance; for SOL, leave the last three cells empty",
            COLUMNS.join(",")
        ))
    };

    let table = Table::read(&input::read(path, MAX_FILE)?, MAX_ROWS + 1);
    let table = table.map_err(|error| invalid(&error))?;
    let mut rows = table.rows();
    let is_heading = |row: Row<'_>| {
        (2..=COLUMNS.len()).contains(&row.cells.len())
            && row.cells.iter().zip(COLUMNS).all(|(cell, name)| cell.eq_ignore_ascii_case(name))
    };
    if !rows.next().is_some_and(is_heading) {
        return Err(invalid(&"the first row is not the heading"));
    }

    let mut balances = Vec::new();
    let mut seen = BTreeSet::new();
    for row in rows {
        let invalid = |cause: &str| invalid(&format_args!("line {}: {cause}", row.line));
        let balance = parse(&row).map_err(|cause| invalid(&cause))?;
        if wallet.find(row.cell(0)).is_none() {
            return Err(invalid(&format!("{} is not an address of this wallet", balance.owner))
                .hint("name the owner, not its token account, and check --path and --children"));
        }
        if !seen.insert((balance.owner, balance.token.map(|token| token.mint))) {
            return Err(invalid("an earlier row has the same address and asset")
                .hint("keep one row, with the whole balance"));
        }
        balances.push(balance);
    }

    if balances.is_empty() {
        return Err(invalid(&"the file has no balances"));
    }
    Ok(balances)
}

fn parse(row: &Row<'_>) -> Result<Balance, String> {
    row.check_quotes()?;
    if row.cells.len() > COLUMNS.len() {
        return Err(format!("the row has more than {} cells", COLUMNS.len()));
    }
    let [owner, amount, mint, decimals, program] = std::array::from_fn(|column| row.cell(column));
    let owner = Address::from_bytes(base58("address", owner)?);
    let amount = amount.parse().map_err(|_| {
        format!("amount {amount:?} is not a whole number of lamports or base units")
    })?;
    let token = if row.cells.len() <= 2 {
        None
    } else {
        Some(Token {
            mint: Address::from_bytes(base58("mint", mint)?),
            decimals: decimals
                .parse()
                .map_err(|_| format!("decimals {decimals:?} is not a number from 0 to 255"))?,
            program: match program {
                "spl-token" => TokenProgram::Token,
                "spl-token-2022" => TokenProgram::Token2022,
                _ => return Err(format!("program {program:?} is not spl-token or spl-token-2022")),
            },
        })
    };
    Ok(Balance { line: row.line, owner, amount, token })
}
