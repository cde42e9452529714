//! The assurance level of a verified signature.

/// The properties of the signing key that a verified signature shows. A group of approvers in the
/// policy may require more than a valid signature; see
/// [`GroupOptions`](crate::document::GroupOptions).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Assurance {
    /// A plain Ed25519 or SSH key, with no further guarantees.
    PlainKey,
    /// A passkey that verified its user.
    Passkey {
        /// Whether it can be copied to other devices.
        synced: bool,
    },
    /// An SSH security key that was touched.
    SecurityKey {
        /// Whether it also asked for a PIN or a fingerprint.
        user_verified: bool,
    },
}

impl Assurance {
    pub(crate) const fn is_passkey(self) -> bool {
        matches!(self, Self::Passkey { .. })
    }
}
