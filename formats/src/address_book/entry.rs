//! Builds an entry from the fields of a command, form or row.

use std::collections::BTreeSet;

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain, SpellingError, token_address, token_at},
    document::{
        Document,
        address_book::entry::{AddressListEntry, Recipient},
        address_list::AddressList,
        units::Units,
    },
    pasted::{PasteError, PastedAddress, parse_bare, trim},
};

use crate::{
    message::{joined, quoted},
    table::{ROUNDED, is_rounded_number, refuse_rounded},
};

/// An entry as it was written. An empty field was left out.
#[derive(Clone, Copy, Debug, Default)]
pub struct EntryFields<'a> {
    /// The address, as it was pasted.
    pub address: &'a str,
    /// The recipient's name.
    pub label: &'a str,
    /// The chain; by default, the only one of the list that the address fits.
    pub chain: &'a str,
    /// Asset names or ids, separated by commas; by default, all of the list's on the chain.
    pub assets: &'a str,
    /// The memo that payments must carry.
    pub tag: &'a str,
}

/// Error for a field that is invalid or ambiguous.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct FieldError {
    /// The name of the field.
    pub field: &'static str,
    /// The cause, and what to write instead.
    pub message: String,
}

fn invalid<T>(field: &'static str, message: String) -> Result<T, FieldError> {
    Err(FieldError { field, message })
}

/// Returns the address list with this id, or the policy's only one if `id` is empty.
///
/// # Errors
/// There is no such list, or there are several to choose from.
pub fn select_list<'d>(document: &'d Document, id: &str) -> Result<&'d AddressList, FieldError> {
    let lists = document.address_lists();
    let is_meant =
        |list: &&AddressList| list.id.as_str() == id || id.is_empty() && lists.len() == 1;
    if let Some(list) = lists.values().find(is_meant) {
        return Ok(list);
    }

    let all = joined(lists.keys());
    let message = if lists.is_empty() {
        "the policy has no address list; add an [[address_list]] first".to_owned()
    } else if id.is_empty() {
        format!("the policy has several address lists; select one of {all}")
    } else {
        format!("the policy has no address list {}; it has {all}", quoted(id))
    };
    invalid("list", message)
}

fn invalid_address(text: &str, cause: &PasteError) -> FieldError {
    let message = if trim(text).is_empty() {
        "the address is missing".to_owned()
    } else if is_rounded_number(trim(text)) {
        format!("address {} {ROUNDED}", quoted(text))
    } else {
        format!("address {} {cause}", quoted(text))
    };
    FieldError { field: "address", message }
}

fn read_pasted(text: &str) -> Result<PastedAddress, FieldError> {
    PastedAddress::parse(text).map_err(|cause| invalid_address(text, &cause))
}

/// Returns the address in a pasted text, whatever chain or amount the text names. An address that
/// is paid comes from [`read_recipient`].
///
/// # Errors
/// The text has no single address, or asks for more than a payment to it.
pub fn read_address(text: &str) -> Result<Address, FieldError> {
    Ok(read_pasted(text)?.address())
}

/// Returns the address in a pasted text that agrees with a chain and a payment.
///
/// # Errors
/// As [`read_address`], or the text is for another chain, asset or amount.
pub fn read_recipient(
    text: &str,
    chain: Chain,
    payment: Option<(Asset, Amount)>,
) -> Result<Address, FieldError> {
    read_pasted(text)?.recipient(chain, payment).map_err(|cause| invalid_address(text, &cause))
}

/// Returns the text to search for: the address in a link or after a prefix, or else the text itself.
#[must_use]
pub fn search_text(text: &str) -> String {
    let text = trim(text);
    match PastedAddress::parse(text) {
        // A bare address keeps its case, because it may also be a reference.
        Ok(pasted) if parse_bare(text).is_err() => pasted.address().to_string(),
        _ => text.to_owned(),
    }
}

/// Refuses links and prefixes, which the API does not read.
///
/// # Errors
/// The text is not a bare address.
pub fn check_bare(text: &str) -> Result<(), FieldError> {
    parse_bare(text.trim()).map(drop).map_err(|cause| invalid_address(text, &cause))
}

/// Returns the chains of a list that an address fits, narrowed to the one that `name` selects.
fn matching_chains(
    list: &AddressList,
    address: &Address,
    name: &str,
) -> Result<Vec<Chain>, FieldError> {
    let is_named = |chain: &Chain| name.is_empty() || chain.is_named(name);
    let named: Vec<Chain> = list.chains.iter().copied().filter(is_named).collect();
    if named.is_empty() {
        let all = joined(&list.chains);
        return invalid(
            "chain",
            format!("list {} has no chain {}; it has {all}", list.id, quoted(name)),
        );
    }
    let fitting: Vec<Chain> = named.iter().copied().filter(|chain| address.is_on(*chain)).collect();
    if fitting.is_empty() {
        return invalid("address", format!("{address} is not an address on {}", joined(named)));
    }
    Ok(fitting)
}

/// Returns the recipients that an address stands for in a list: one on each chain that fits.
///
/// # Errors
/// A field is invalid, or the address fits none of the list's chains.
pub fn read_recipients(
    list: &AddressList,
    address: &str,
    chain: &str,
    tag: &str,
) -> Result<Vec<Recipient>, FieldError> {
    let pasted = read_pasted(address)?;
    let mut chains = matching_chains(list, &pasted.address(), chain.trim())?;
    // A prefix selects one of the chains. If it names none of them, they all refuse it below.
    if let Some(named) = pasted.chain().filter(|named| chains.contains(named)) {
        chains = vec![named];
    }

    let tag = Some(tag.trim()).filter(|tag| !tag.is_empty());
    let recipient_on = |chain| {
        let bare =
            pasted.recipient(chain, None).map_err(|cause| invalid_address(address, &cause))?;
        Recipient::new(chain, bare, tag).or_else(|error| invalid("tag", error.to_string()))
    };
    chains.into_iter().map(recipient_on).collect()
}

/// Returns the assets of a list that exist on a chain. A token that the policy names only on other
/// chains is left out: the same contract address may be another token here.
fn default_assets(document: &Document, list: &AddressList, chain: Chain) -> BTreeSet<Asset> {
    let exists = |asset: &Asset| {
        let Some(token) = token_address(*asset) else { return true };
        let mut named = document.assets().iter().filter(|entry| entry.asset == *asset).peekable();
        token.is_on(chain) && (named.peek().is_none() || named.any(|entry| entry.chain == chain))
    };
    list.assets.iter().copied().filter(exists).collect()
}

fn read_asset(units: &Units<'_>, text: &str) -> Result<Asset, FieldError> {
    let address = Address::read(text);
    if let Some(token) = address.ok().and_then(token_at) {
        return Ok(token);
    }
    let id = match address {
        Err(SpellingError::Unknown(_)) if text.eq_ignore_ascii_case("native") => {
            "native".to_owned()
        }
        Err(SpellingError::Unknown(_)) => text.to_owned(),
        _ => format!("erc20:{text}"),
    };
    let cause = match Asset::read(&id) {
        Ok(asset) | Err(SpellingError::Case(asset)) => return Ok(asset),
        Err(error) if id.contains(':') => error.to_string(),
        Err(_) => match units.asset_named(text) {
            Ok(asset) => return Ok(asset),
            Err(_) => {
                "use a name that the policy gives it on this chain, or its address".to_owned()
            }
        },
    };
    invalid("assets", format!("unknown asset {}: {cause}", quoted(text)))
}

fn read_assets(
    document: &Document,
    list: &AddressList,
    chain: Chain,
    text: &str,
) -> Result<BTreeSet<Asset>, FieldError> {
    let names =
        text.split([',', ';', '|', '，', '、']).map(str::trim).filter(|name| !name.is_empty());
    let units = Units::of_chain(document, chain);
    let named: BTreeSet<Asset> =
        names.map(|name| read_asset(&units, name)).collect::<Result<_, _>>()?;
    let assets = if named.is_empty() { default_assets(document, list, chain) } else { named };
    if assets.is_empty() {
        return invalid("assets", format!("list {} has no asset on {chain}", list.id));
    }
    Ok(assets)
}

impl EntryFields<'_> {
    /// Builds the entry for a list of the policy.
    ///
    /// # Errors
    /// The first field that is invalid or ambiguous.
    pub fn resolve(
        &self,
        document: &Document,
        list: &AddressList,
    ) -> Result<AddressListEntry, FieldError> {
        let recipients = read_recipients(list, self.address, self.chain, self.tag)?;
        let [recipient] = recipients.as_slice() else {
            let chains = joined(recipients.iter().map(|recipient| recipient.chain));
            return invalid(
                "chain",
                format!("the address fits several chains; select one of {chains}"),
            );
        };
        let assets = read_assets(document, list, recipient.chain, self.assets)?;

        let label = self.label.trim();
        for (field, value) in [("tag", self.tag.trim()), ("label", label)] {
            refuse_rounded(field, value).or_else(|message| invalid(field, message))?;
            if value.contains(char::REPLACEMENT_CHARACTER) {
                let cause = "is in an unknown encoding; save the file as CSV UTF-8";
                return invalid(field, format!("{field} {} {cause}", quoted(value)));
            }
        }
        if label.is_empty() {
            return invalid("label", format!("{} has no label", recipient.address));
        }

        // Spreadsheets and web pages put in line breaks and no-break spaces that nobody sees.
        let label = Vec::from_iter(label.split_whitespace()).join(" ");
        let entry = AddressListEntry::new(recipient.clone(), assets, &label)
            .or_else(|error| invalid("label", error.to_string()))?;
        entry.check_list(list).or_else(|error| invalid("assets", error.to_string()))?;
        Ok(entry)
    }
}
