//! The members file.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::num::NonZeroU16;
use std::path::Path;
use std::str::FromStr;

use quorate_core::id::Purpose;
use quorate_core::roster::{Member, Roster};

use crate::limits::{MEMBERS, THRESHOLD};
use crate::{Error, ErrorKind, text_file};

/// The public keys of a host. It displays as the 128 hexadecimal digits that [`Members`] lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Card {
    pub(crate) identity: [u8; 32],
    pub(crate) exchange: [u8; 32],
}

impl fmt::Display for Card {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", hex::encode(self.identity), hex::encode(self.exchange))
    }
}

/// The members of a committee: one line of `index card address` for each of 1, 2 and 3.
///
/// ```text
/// # Cards are shortened here.
/// 1 5be1…07c2 10.0.0.1:7100
/// 2 a94d…e310 signer-2.internal:7100
/// 3 0c77…9b4e [fd00::3]:7100
/// ```
///
/// Every host must list the same [`Card`] at the same index; addresses may differ. The lower index
/// dials the higher. The address `-` cuts a member off: it is neither dialled nor accepted.
///
/// Spaces, tabs, commas or semicolons separate the fields. Quotes, blank lines, `#` comments and a
/// heading that starts with `index` are ignored. Use [`str::parse`] for text that is not in a file.
///
/// # Security
/// This file decides who gets shares. Compare the cards over a channel that you trust, and protect
/// the file like the program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    pub(crate) roster: Roster,
    /// Omits the members that are cut off.
    pub(crate) addresses: BTreeMap<u16, String>,
}

impl Members {
    /// Reads a file in UTF-8 or UTF-16, with any line endings.
    ///
    /// # Errors
    /// [`ErrorKind::InvalidInput`], with the line and the correction.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        text_file::read(path)?.parse().map_err(|error| text_file::invalid(path, error))
    }

    pub(crate) fn get(&self, index: u16) -> Option<&Member> {
        self.roster.members().find(|member| member.index.get() == index)
    }

    /// The member at `index` with its address, unless it is cut off.
    pub(crate) fn reachable(&self, index: u16) -> Option<(Member, &str)> {
        Some((*self.get(index)?, self.addresses.get(&index)?))
    }

    pub(crate) fn index_of(&self, card: &Card) -> Option<u16> {
        let member = self.roster.members().find(|member| {
            *member.identity.as_bytes() == card.identity && member.exchange == card.exchange
        })?;
        Some(member.index.get())
    }

    /// A hash of the indices and cards.
    pub(crate) fn fingerprint(&self) -> [u8; 32] {
        self.roster.params_hash(Purpose::Ecdsa, THRESHOLD)
    }
}

impl FromStr for Members {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let mut members: Vec<Member> = Vec::new();
        let mut addresses = BTreeMap::new();
        let text = text.replace("\r\n", "\n");
        for (line, number) in text.split(['\n', '\r']).zip(1_usize..) {
            let invalid =
                |problem: &str| ErrorKind::InvalidInput.with(format!("line {number}: {problem}"));
            let content = line.split('#').next().unwrap_or_default();
            let fields = content.split(is_separator).filter(|field| !field.is_empty());
            let (index, card, address) = match *fields.collect::<Vec<_>>() {
                [] => continue,
                [first, ..] if first.eq_ignore_ascii_case("index") => continue,
                [index, card, address] => (index, card, address),
                _ => {
                    return Err(invalid(
                        "expected `index card address`; start a comment with #, and write - as \
                         the address of a member to cut off",
                    ));
                }
            };

            let member = parse_member(index, card).map_err(invalid)?;
            if members.iter().any(|other| other.index == member.index) {
                return Err(invalid("the index is repeated; list each member once"));
            }
            if members.iter().any(|other| other.identity == member.identity) {
                return Err(invalid("the card is repeated; give each host its own store"));
            }
            if addresses.values().any(|other| other == address) {
                return Err(invalid("the address is repeated; give each host its own"));
            }
            if is_address(address) {
                addresses.insert(member.index.get(), address.to_owned());
            } else if address != "-" {
                return Err(invalid("invalid address; write host:port, such as 10.0.0.1:7100"));
            }
            members.push(member);
        }

        let count = members.len();
        match Roster::new(members) {
            Ok(roster) if count == usize::from(MEMBERS) => Ok(Self { roster, addresses }),
            _ => Err(ErrorKind::InvalidInput.with(format!(
                "found {count} members, but only 2 of 3 is supported; list members 1, 2 and 3"
            ))),
        }
    }
}

fn is_separator(character: char) -> bool {
    character.is_whitespace() || ",;\"'“”‘’\u{feff}\u{200b}\u{1a}".contains(character)
}

fn parse_member(index: &str, card: &str) -> Result<Member, &'static str> {
    let Ok(index @ 1..=MEMBERS) = index.parse() else {
        return Err("invalid index; write 1, 2 or 3, because only 2 of 3 is supported");
    };
    let problem = "invalid card; copy all 128 hexadecimal digits of the host's card";
    let keys = hex::decode(card).map_err(|_| problem)?;
    Member::decode(&[index.to_be_bytes().as_slice(), &keys].concat()).map_err(|_| problem)
}

fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else {
        return false;
    };
    let is_name = host.bytes().any(|byte| byte.is_ascii_alphabetic())
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    port.parse::<NonZeroU16>().is_ok() && (is_name || text.parse::<SocketAddr>().is_ok())
}
