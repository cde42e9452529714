//! Builds one Solana transaction for each balance.
//!
//! No transaction depends on another, so they can be sent in any order. An address pays for the
//! sweep of its own SOL if it can, and the main address pays for everything else. The main address
//! is therefore emptied only in a run in which it pays for nothing else.

use std::path::Path;

use ed25519_dalek::VerifyingKey;
use quorate_policy::{
    chain::Address,
    pasted::PastedAddress,
    solana::{
        LAMPORTS_PER_SIGNATURE, TokenProgram, associated_token_account,
        build::{Account, Instruction, TokenTransfer},
    },
};

use super::{
    UnsignedTransaction,
    balances::{self, Balance, Token, base58},
    message,
};
use crate::{Error, RecoveredWallet};

/// The least balance with which an account can pay a fee: it must keep the rent-exempt balance of
/// an account without data, 890,880 lamports.
const MIN_PAYER_BALANCE: u64 = 890_880 + LAMPORTS_PER_SIGNATURE;

/// The tag of the token programs' `CloseAccount`.
const CLOSE_ACCOUNT: u8 = 9;

/// Recipients from which funds never return: the incinerator, the system program and both token programs.
const DEAD_ENDS: [&str; 4] = [
    "1nc1nerator11111111111111111111111111111111",
    "11111111111111111111111111111111",
    "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA",
    "TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb",
];

/// The values that all transactions of a run share.
struct SweepTerms {
    main: Address,
    to: Address,
    blockhash: [u8; 32],
    nonce_account: Option<Address>,
}

/// A sweep as the user states it, with addresses as they were pasted.
#[derive(Debug)]
pub struct SweepRequest<'a> {
    /// The CSV file of the balances.
    pub balances: &'a Path,
    /// The wallet that receives them.
    pub to: &'a str,
    /// Whether `to` may be an address for which no key can sign, such as a multisig's vault.
    pub allow_program_address: bool,
    /// A recent blockhash, or the value of the nonce account.
    pub blockhash: &'a str,
    /// A durable nonce account whose authority is the main address.
    pub nonce_account: Option<&'a str>,
}

/// Builds the transactions that move the balances.
///
/// # Errors
/// An input is malformed, the recipient would lose the funds, or the fees cannot be paid.
pub fn sweep<'a>(
    wallet: &'a RecoveredWallet,
    request: &SweepRequest<'_>,
) -> Result<Vec<UnsignedTransaction<'a>>, Error> {
    let parse = |name: &str, text: &str| {
        base58(name, text).map_err(|e| Error::invalid(e).hint("copy it again"))
    };
    let address = |name: &str, text: &str| parse(name, text).map(Address::from_bytes);
    let to = PastedAddress::parse(request.to).and_then(|to| to.recipient(wallet.chain, None));
    let terms = SweepTerms {
        main: address("the main address", &wallet.main.address)?,
        to: to.map_err(|cause| Error::invalid(format_args!("--to {cause}")))?,
        blockhash: parse("--blockhash", request.blockhash)?,
        nonce_account: request
            .nonce_account
            .map(|text| address("--nonce-account", text))
            .transpose()?,
    };

    if wallet.find(&terms.to.to_string()).is_some() {
        return Err(Error::invalid("--to is an address of the wallet that is being recovered")
            .hint("pass the address of a wallet with a new key"));
    }
    if DEAD_ENDS.contains(&terms.to.to_string().as_str()) {
        return Err(Error::invalid(format_args!("funds that are sent to {} are lost", terms.to))
            .hint("pass the address of a wallet"));
    }
    if !request.allow_program_address && !has_secret_key(terms.to) {
        return Err(Error::invalid(format_args!(
            "no key can sign for {}; it may be mistyped, or a token account",
            terms.to
        ))
        .hint("copy the wallet's address again; for the vault of a program, pass --allow-program-address"));
    }

    let balances = balances::read(request.balances, wallet)?;
    terms.check(request.balances, &balances)?;

    let build = |(number, balance): (usize, &Balance)| {
        let file = format!("transaction-{number}.json");
        let transaction = terms.message(balance).and_then(|(summary, message)| {
            UnsignedTransaction::new(wallet, file, summary, message)
        });
        transaction.ok_or_else(|| {
            Error::internal(format_args!(
                "failed to build the transaction of line {}",
                balance.line
            ))
        })
    };
    (1..).zip(&balances).map(build).collect()
}

/// Returns whether the address is a multiple of the base point, as every wallet's public key is.
/// Addresses have no checksum, but 15 of 16 mistyped ones fail this check.
fn has_secret_key(address: Address) -> bool {
    let key = address.solana().and_then(|bytes| VerifyingKey::from_bytes(bytes).ok());
    key.is_some_and(|key| !key.is_weak() && key.to_edwards().is_torsion_free())
}

impl SweepTerms {
    fn payer(&self, balance: &Balance) -> Address {
        let can_pay = balance.token.is_none() && balance.amount >= MIN_PAYER_BALANCE;
        if can_pay && self.nonce_account.is_none() { balance.owner } else { self.main }
    }

    fn check(&self, path: &Path, balances: &[Balance]) -> Result<(), Error> {
        let invalid = |balance: &Balance, cause: &str| {
            Error::invalid(format_args!("{}: line {}: {cause}", path.display(), balance.line))
        };

        if let (Some(_), [_, second, ..]) = (self.nonce_account, balances) {
            return Err(invalid(second, "a durable nonce is valid for only one transaction")
                .hint("sweep one row in each run, or use a recent blockhash"));
        }
        let is_to_mint =
            |balance: &&Balance| balance.token.is_some_and(|token| token.mint == self.to);
        if let Some(balance) = balances.iter().find(is_to_mint) {
            return Err(invalid(balance, "--to is the mint of this token")
                .hint("pass the address of a wallet; funds that are sent to a mint are lost"));
        }

        let paid_by_main =
            balances.iter().filter(|balance| self.payer(balance) == self.main).count();
        for balance in balances.iter().filter(|balance| balance.token.is_none()) {
            let is_main = balance.owner == self.main;
            if balance.amount == 0 || (is_main && balance.amount < MIN_PAYER_BALANCE) {
                return Err(invalid(balance, "the balance is too low to sweep")
                    .hint("state the whole balance in lamports, or remove the row"));
            }
            if is_main && paid_by_main > 1 {
                return Err(invalid(balance, "the main address needs its SOL for the fees of other rows")
                    .hint("remove this row; once the others are confirmed, sweep the remaining SOL in a second run"));
            }
        }
        Ok(())
    }

    /// Returns the summary and the message of one balance.
    fn message(&self, balance: &Balance) -> Option<(String, Vec<u8>)> {
        let payer = self.payer(balance);
        let owner = balance.owner;
        let to = self.to;
        let advance =
            self.nonce_account.map(|account| Instruction::advance_nonce(account, self.main));
        let mut instructions = Vec::from_iter(advance);
        let moved = if let Some(token) = balance.token {
            instructions.extend(self.token_instructions(balance, token)?);
            format!("{} base units of token {}", balance.amount, token.mint)
        } else {
            let fee = if payer == owner { LAMPORTS_PER_SIGNATURE } else { 0 };
            let lamports = balance.amount.checked_sub(fee)?;
            instructions.push(Instruction::transfer(owner, to, lamports));
            format!("{lamports} lamports")
        };

        let mut signers = vec![payer, owner];
        signers.dedup();
        let message = message::compile(&signers, &instructions, &self.blockhash)?;
        Some((format!("{moved} from {owner} to {to}"), message))
    }

    /// Moves the tokens, and closes their account so that its rent moves too.
    fn token_instructions(&self, balance: &Balance, token: Token) -> Option<Vec<Instruction>> {
        let Token { mint, decimals, program } = token;
        let owner = balance.owner;
        let from = associated_token_account(&owner, &mint, program)?;
        let to = associated_token_account(&self.to, &mint, program)?;
        let open = Instruction::open_token_account(self.main, self.to, mint, program)?;
        // The last account of that instruction is the token program.
        let program_id = open.accounts.last()?.address;
        let mut instructions = Vec::new();
        if balance.amount > 0 {
            let transfer = TokenTransfer { from, mint, to, authority: owner, decimals };
            let transfer = Instruction::token_transfer(&transfer, balance.amount);
            instructions.extend([open, Instruction { program: program_id, ..transfer }]);
        }
        // A Token-2022 account with withheld fees cannot be closed, which would fail the transfer.
        if program == TokenProgram::Token || balance.amount == 0 {
            let accounts = [(from, true), (self.to, true), (owner, false)];
            let accounts =
                accounts.map(|(address, writable)| Account { address, writable }).to_vec();
            instructions.push(Instruction {
                program: program_id,
                accounts,
                data: vec![CLOSE_ACCOUNT],
            });
        }
        Some(instructions)
    }
}
