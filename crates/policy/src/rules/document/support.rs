//! The syntax in a policy or restriction that older builds refuse. The coordinator checks it
//! against the builds of the nodes.

use super::Document;
use super::restriction::Restriction;
use crate::base::passkey;

impl Document {
    /// Returns whether the document has a passkey or a `[[group]]` table. Builds without passkey
    /// support reject such a document.
    #[must_use]
    pub fn needs_passkey_support(&self) -> bool {
        let mut keys = self.people.values().flat_map(|person| person.credentials.values());
        !self.groups.is_empty() || keys.any(|key| key.kind() == passkey::KIND)
    }
}

impl Document {
    /// Returns whether the document has a guardian, a gate or `lift`. Builds that predate them
    /// reject such a document.
    #[must_use]
    pub fn needs_defence_support(&self) -> bool {
        !self.guardians.is_empty() || self.gate.is_some() || !self.lifts.is_empty()
    }
}

impl Document {
    /// Returns whether a `[[group]]` table has the key `passkeys`. Builds that predate the key
    /// reject such a document.
    #[must_use]
    pub const fn needs_passkey_option_support(&self) -> bool {
        self.has_passkeys_key
    }
}

impl Document {
    /// Returns whether builds before frame version 7 refuse this document.
    #[doc(hidden)]
    #[must_use]
    pub const fn needs_administration_support(&self) -> bool {
        self.has_administration_syntax
    }
}

/// Returns whether builds before frame version 8 refuse a restriction.
#[must_use]
pub const fn restriction_needs_decoding(restriction: &Restriction) -> bool {
    restriction.has_decoding_syntax
}

impl Restriction {
    /// Returns whether builds before frame version 7 refuse this restriction.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_administration_support(&self) -> bool {
        let source = self.block_list().map(|list| &list.source);
        self.reason.iter().chain(source).any(|text| !text.is_ascii())
    }
}

/// Returns whether builds before frame version 9 refuse a document.
#[must_use]
pub const fn policy_needs_transfers(document: &Document) -> bool {
    document.transfer_settings.is_written
}
