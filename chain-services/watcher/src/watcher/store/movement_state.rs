//! The values of the column `movement.state` that Rust code reads or writes.

use rusqlite::{ToSql, types::Assign};

/// The state of a deposit or an outflow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MovementState {
    /// A deposit that no quorum of endpoints reports.
    Pending,
    /// A deposit that a quorum reports.
    Seen,
    /// A deposit that a quorum reports as final.
    Confirmed,
    /// An outflow that is not yet matched to a request.
    New,
    /// An outflow whose request is not yet verified.
    Matched,
    /// An outflow that a verified request explains.
    Signed,
    /// An outflow that needs no request.
    Expected,
    /// An outflow that cannot be verified.
    Opaque,
    /// An outflow that no request explains.
    Unsigned,
    /// An unsigned outflow with an incident.
    Answered,
}

impl MovementState {
    const ALL: [Self; 10] = [
        Self::Pending,
        Self::Seen,
        Self::Confirmed,
        Self::New,
        Self::Matched,
        Self::Signed,
        Self::Expected,
        Self::Opaque,
        Self::Unsigned,
        Self::Answered,
    ];

    const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Seen => "seen",
            Self::Confirmed => "confirmed",
            Self::New => "new",
            Self::Matched => "matched",
            Self::Signed => "signed",
            Self::Expected => "expected",
            Self::Opaque => "opaque",
            Self::Unsigned => "unsigned",
            Self::Answered => "answered",
        }
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.as_str() == name)
    }
}

impl ToSql for MovementState {
    fn to_sql(&self, target: Assign<'_>) -> rusqlite::Result<()> {
        self.as_str().to_sql(target)
    }
}

#[cfg(test)]
mod tests {
    use super::MovementState;

    #[test]
    fn the_stored_names_do_not_change() {
        assert_eq!(
            MovementState::ALL.map(MovementState::as_str).join(" "),
            "pending seen confirmed new matched signed expected opaque unsigned answered"
        );
    }
}
