//! The transfer kinds of extension families.
//!
//! An *extension family* is a group of chains that a cargo feature adds, such as Tron. All such
//! families share one `Extension` variant in each enum.
//!
//! A *kind* is the name by which rules match an effect, such as `trc20_transfer`. Its *class* is
//! the built-in kind that it acts like, such as `erc20_transfer`.

use super::asset::TokenStandard;
use crate::chains::types::{Asset, Kind};

/// The definition of a transfer kind. Definitions compare by name first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::chains) struct KindInfo {
    name: &'static str,
    class: Kind,
    /// The number of the token standard that it moves, or `None` for the native coin.
    standard: Option<u8>,
}

/// A transfer kind of an extension family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ExtensionKind(&'static KindInfo);

impl KindInfo {
    /// Defines a kind that acts like the basic kind `class`, and moves `tokens` or else the
    /// native coin.
    pub(in crate::chains) const fn new(
        name: &'static str,
        class: Kind,
        tokens: Option<TokenStandard>,
    ) -> Self {
        let standard = match tokens {
            Some(tokens) => Some(tokens.number),
            None => None,
        };
        Self { name, class, standard }
    }

    pub(in crate::chains) const fn kind(&'static self) -> Kind {
        Kind::Extension(ExtensionKind(self))
    }
}

impl ExtensionKind {
    pub(in crate::chains) const fn name(self) -> &'static str {
        self.0.name
    }

    pub(in crate::chains) const fn class(self) -> Kind {
        self.0.class
    }

    pub(in crate::chains) const fn moves(self, asset: &Asset) -> bool {
        match (self.0.standard, asset) {
            (None, Asset::Native) => true,
            (Some(standard), Asset::Extension(token)) => standard == token.standard,
            _ => false,
        }
    }
}
