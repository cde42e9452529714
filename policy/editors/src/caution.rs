//! The warnings about an edit, as values, so that the console can translate them.

use std::fmt;

use quorate_policy::{
    document::{address_list::ListId, units::written::WrittenAmount},
    id::{CredentialId, PrincipalId, RuleId, WalletId},
};

/// Something that the author may not expect of an edit. It displays with the CLI's commands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caution {
    /// The new limit does not bind the payments of this rule.
    UnboundRule(RuleId),
    /// This rule for gas or sweeps keeps a lower limit, which payments use up too.
    LowerServiceLimit(RuleId),
    /// The limit of this rule refuses every payment that exceeds the new threshold.
    LimitBelowThreshold(RuleId),
    /// The entries of an address list do not name the new token yet.
    UnlistedToken {
        /// The list.
        list: ListId,
        /// The token's symbol.
        token: String,
    },
    /// The decimals of a new token are as the author typed them.
    UncheckedDecimals {
        /// The token's symbol.
        token: String,
        /// The number of decimals.
        decimals: u8,
    },
    /// The new rules pay any address.
    AnyRecipient {
        /// The wallet.
        wallet: WalletId,
        /// The most that it pays in a day.
        daily_limit: WrittenAmount,
        /// The largest payment without approval.
        approve_above: WrittenAmount,
    },
    /// An existing rule treats the new token differently from the wallet's coin.
    TokenUnderRule {
        /// The rule.
        rule: RuleId,
        /// The token's symbol.
        token: String,
        /// The difference.
        gap: TokenGap,
    },
    /// Removed credentials can sign until the version takes effect.
    ValidUntilInForce {
        /// The person or backend.
        holder: PrincipalId,
        /// The removed credential; `None` stands for all of them.
        credential: Option<CredentialId>,
    },
}

/// The way in which an existing rule treats a new token differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenGap {
    /// It already matches the token, perhaps outside the new limit.
    AlreadyAllowed,
    /// It looks like a sweeper's rule, and does not cover the token.
    NotSwept,
    /// Its conditions apply only to the coin.
    NoConditions,
    /// It denies the coin, but not the token.
    NotDenied,
}

impl fmt::Display for Caution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnboundRule(rule) => write!(
                f,
                "payments under rule {rule} are not bound by this limit; to bind them, add --rule {rule}"
            ),
            Self::LowerServiceLimit(rule) => write!(
                f,
                "rule {rule} has a lower limit, which other payments also use up; if it is for gas or sweeps, add --rule {rule}"
            ),
            Self::LimitBelowThreshold(rule) => write!(
                f,
                "a limit of rule {rule} refuses every payment above this threshold, so none would need these approvals"
            ),
            Self::UnlistedToken { list, token } => write!(
                f,
                "each entry of list {list} names its assets; once this change is in force, add the token's recipients with `quorate address add ADDRESS --list {list} --asset {token}`"
            ),
            Self::UncheckedDecimals { token, decimals } => write!(
                f,
                "nothing has checked yet that {token} has {decimals} decimals, and a wrong number makes every amount and limit wrong; ask the token's issuer, and run `quorate relayer check` or `quorate watcher check` once this change is in force"
            ),
            Self::AnyRecipient { wallet, daily_limit, approve_above } => write!(
                f,
                "wallet {wallet} pays any address: a stolen initiator key can take {daily_limit} a day without approval, in payments of up to {approve_above}"
            ),
            Self::TokenUnderRule { rule, token, gap } => gap.describe(f, rule, token),
            Self::ValidUntilInForce { holder, credential } => write!(
                f,
                "the key stays valid until this change takes effect; to disable it now, run `quorate suspend {holder} {}`",
                credential.as_ref().map_or("--all", CredentialId::as_str)
            ),
        }
    }
}

impl TokenGap {
    fn describe(self, f: &mut fmt::Formatter<'_>, rule: &RuleId, token: &str) -> fmt::Result {
        match self {
            Self::AlreadyAllowed => write!(
                f,
                "rule {rule} already matches {token}; the new limit applies only where the new rule matches too"
            ),
            Self::NotSwept => write!(
                f,
                "rule {rule} and its conditions do not cover {token}; if it is a sweeper's, run `quorate relayer add` with its fragment again, and give it a threshold for {token}"
            ),
            Self::NoConditions => {
                write!(f, "the conditions of rule {rule} apply to the coin, but not to {token}")
            }
            Self::NotDenied => write!(f, "deny rule {rule} stops the coin, but not {token}"),
        }
    }
}
