//! Reads an address as people paste it: padded, with a chain's prefix, or in a payment link.
//!
//! Only text that cannot change the payment is dropped. Everything else must agree with the
//! payment, or is refused with its cause. The result is the bare address, which is all that is
//! signed and all that nodes and APIs accept.

mod error;
mod link;
mod networks;

use unicode_properties::{GeneralCategory, UnicodeGeneralCategory};

pub use self::error::PasteError;
use crate::base::amount::{Amount, decimal};
use crate::base::text::is_hidden;
use crate::chains::bitcoin::address::unsupported_type;
use crate::chains::evm::address::checksummed_on;
use crate::chains::types::{Address, Asset, Chain, Family, SpellingError};

/// The longest text that is read, without its padding.
pub const MAX_PASTED_BYTES: usize = 4096;

/// The chains that use the checksum of EIP-1191: Rootstock and its test network.
const EIP_1191_CHAINS: [u64; 2] = [30, 31];

/// An address, with the chain, token and amount that were pasted with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PastedAddress {
    address: Address,
    chain: Option<Chain>,
    /// The token that a link asks for, in place of the native coin.
    token: Option<Asset>,
    /// In base units. A Solana link states whole tokens, which are scaled like its native coin.
    amount: Option<Amount>,
    /// If the text fails EIP-55, those of [`EIP_1191_CHAINS`] whose checksum it has.
    checksum_chains: Option<[Option<Chain>; 2]>,
}

impl PastedAddress {
    /// Parses an address, a link of BIP 321, EIP-681 or Solana Pay, or an address with a prefix of
    /// EIP-3770 or CAIP-10.
    ///
    /// # Errors
    /// The text has no single address, or asks for more than a payment to it.
    pub fn parse(text: &str) -> Result<Self, PasteError> {
        let text = trim(text);
        if text.len() > MAX_PASTED_BYTES {
            return Err(PasteError::TooLong);
        }
        let bare = read_address(text);
        let (Err(_), Some((prefix, rest))) = (&bare, text.split_once(':')) else {
            return bare;
        };
        check_unbroken(text)?;

        let prefix = prefix.to_ascii_lowercase();
        let has_reference = rest.split('?').next().is_some_and(|path| path.contains(':'));
        match (prefix.as_str(), rest.split_once(':')) {
            ("http" | "https", _) => Err(PasteError::WebLink),
            ("solana", _) if link::is_transaction_request(rest) => Err(PasteError::Call),
            (_, Some((reference, address))) if has_reference => {
                Self::prefixed(networks::by_caip_2(&prefix, reference)?, address)
            }
            ("bitcoin", _) => link::parse(Family::Bitcoin, rest),
            ("ethereum", _) => link::parse(Family::Ethereum, rest),
            ("solana", _) => link::parse(Family::Solana, rest),
            _ => Self::prefixed(networks::by_short_name(&prefix)?, rest),
        }
    }

    fn prefixed(chain: Chain, text: &str) -> Result<Self, PasteError> {
        let bare = read_address(text)?;
        if !bare.address.is_on(chain) {
            return Err(PasteError::PrefixMismatch);
        }
        Ok(Self { chain: Some(chain), ..bare })
    }

    /// Returns the address without any check, for a search. A recipient comes from
    /// [`recipient`](Self::recipient).
    #[must_use]
    pub const fn address(&self) -> Address {
        self.address
    }

    /// Returns the chain that the text names.
    #[must_use]
    pub const fn chain(&self) -> Option<Chain> {
        self.chain
    }

    /// Returns whether the text names a chain, token or amount, which a payment must agree with.
    #[must_use]
    pub const fn has_terms(&self) -> bool {
        self.chain.is_some()
            || self.token.is_some()
            || self.amount.is_some()
            || self.checksum_chains.is_some()
    }

    /// Returns the address as a recipient on a chain. `payment` is `None` where no single amount is
    /// paid, as in an address list.
    ///
    /// # Errors
    /// The text is for another chain or amount, or for a token.
    pub fn recipient(
        &self,
        chain: Chain,
        payment: Option<(Asset, Amount)>,
    ) -> Result<Address, PasteError> {
        if let Some(named) = self.chain.filter(|named| *named != chain) {
            return Err(PasteError::OtherNetwork { named, expected: chain });
        }
        if !self.address.is_on(chain) {
            return Err(PasteError::NotOnChain(chain));
        }
        if self.checksum_chains.is_some_and(|chains| !chains.contains(&Some(chain))) {
            return Err(PasteError::ChainChecksum);
        }
        if self.token.is_some() {
            return Err(PasteError::Token);
        }
        let Some(amount) = self.amount else {
            return Ok(self.address);
        };

        let symbol = chain.implementation().coin_symbol(chain);
        let requested = format!("{} {symbol}", decimal(amount, chain.coin().decimals));
        match payment {
            Some((Asset::Native, paid)) if paid == amount => Ok(self.address),
            Some(_) => Err(PasteError::OtherAmount(requested)),
            None => Err(PasteError::UnusedAmount(requested)),
        }
    }

    /// Like [`recipient`](Self::recipient), and also accepts a link that asks for the paid token.
    /// `unit` is the paid asset's symbol and decimals.
    ///
    /// # Errors
    /// The text is for another chain, asset or amount.
    pub fn recipient_in_unit(
        &self,
        chain: Chain,
        payment: (Asset, Amount),
        unit: (&str, u8),
    ) -> Result<Address, PasteError> {
        let (asset, paid) = payment;
        if self.token != Some(asset) {
            return self.recipient(chain, Some(payment));
        }
        let address = Self { token: None, amount: None, ..*self }.recipient(chain, None)?;

        let (symbol, decimals) = unit;
        let scale = if chain.family() == Family::Solana { chain.coin().decimals } else { decimals };
        match self.amount.map(|amount| decimal(amount, scale)) {
            Some(requested) if requested != decimal(paid, decimals) => {
                Err(PasteError::OtherAmount(format!("{requested} {symbol}")))
            }
            _ => Ok(address),
        }
    }
}

/// Parses the bare address that an API requires. One in a single case is accepted, because its
/// digits are unambiguous.
///
/// # Errors
/// The text is anything else, including what [`PastedAddress::parse`] accepts.
pub fn parse_bare(text: &str) -> Result<Address, PasteError> {
    if let Ok(bare) = read_address(text) {
        // No chain is known here against which that checksum could be checked.
        return if bare.has_terms() { Err(PasteError::ChainChecksum) } else { Ok(bare.address) };
    }
    PastedAddress::parse(text)?;
    Err(if read_address(trim(text)).is_ok() { PasteError::Padded } else { PasteError::NotBare })
}

/// Removes the whitespace and invisible characters around a text.
#[must_use]
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || is_invisible(c))
}

fn is_invisible(c: char) -> bool {
    const BRAILLE_BLANK: char = '\u{2800}';
    const OBJECT_PLACEHOLDER: char = '\u{fffc}';

    if c.is_ascii() {
        return c.is_ascii_control();
    }
    is_hidden(c)
        || matches!(c, BRAILLE_BLANK | OBJECT_PLACEHOLDER)
        || c.general_category() == GeneralCategory::Format
}

/// Refuses a gap inside a text: it may separate two addresses, or change how the text is shown.
fn check_unbroken(text: &str) -> Result<(), PasteError> {
    match text.chars().find(|c| c.is_whitespace() || is_invisible(*c)) {
        Some(c) if c.is_whitespace() => Err(PasteError::InnerSpace),
        Some(c) => Err(PasteError::Invisible(c)),
        None => Ok(()),
    }
}

/// Parses an address without padding or prefix, or finds out why the text is none.
fn read_address(text: &str) -> Result<PastedAddress, PasteError> {
    let bare = |address| PastedAddress {
        address,
        chain: None,
        token: None,
        amount: None,
        checksum_chains: None,
    };
    match Address::read(text) {
        Ok(address) | Err(SpellingError::Case(address)) => return Ok(bare(address)),
        Err(SpellingError::Checksum(address @ Address::Ethereum(account))) => {
            let chains = EIP_1191_CHAINS.map(|id| {
                text.ends_with(&checksummed_on(id, &account)).then_some(Chain::Ethereum(id))
            });
            if chains.iter().all(Option::is_none) {
                return Err(PasteError::Checksum);
            }
            return Ok(PastedAddress { checksum_chains: Some(chains), ..bare(address) });
        }
        Err(SpellingError::Checksum(_)) => return Err(PasteError::Checksum),
        Err(SpellingError::Unknown(_)) => {}
    }
    if text.contains("...") || text.contains('…') {
        return Err(PasteError::Shortened);
    }
    check_unbroken(text)?;

    Err(match text.chars().find(|c| !c.is_ascii_alphanumeric()) {
        None if text.is_empty() => PasteError::Missing,
        None => unsupported_type(text).map_or(PasteError::Invalid, PasteError::Unsupported),
        Some(_) if text.contains('?') => PasteError::StrayParameters,
        Some(_) if is_name(text) => PasteError::Name,
        Some(c) => PasteError::Character(c),
    })
}

/// Returns whether a text ends like a domain name, as those of ENS, SNS and BIP 353 do.
fn is_name(text: &str) -> bool {
    text.rsplit_once('.').is_some_and(|(name, domain)| {
        !name.is_empty() && !domain.is_empty() && domain.chars().all(char::is_alphabetic)
    })
}
