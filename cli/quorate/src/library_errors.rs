//! Gives the errors of `quorate-evidence` and `quorate-recover` their exit codes.

use crate::fail::{Exit, Fail};

impl From<quorate_evidence::Error> for Fail {
    fn from(quorate_evidence::Error { kind, message, hint }: quorate_evidence::Error) -> Self {
        use quorate_evidence::ErrorKind;

        let exit = match kind {
            ErrorKind::Invalid => Exit::Invalid,
            ErrorKind::Forged => Exit::Security,
            ErrorKind::NotSigned => Exit::Ended,
            ErrorKind::Unavailable => Exit::Unavailable,
            ErrorKind::Conflict => Exit::Conflict,
            ErrorKind::Internal => Exit::Failed,
            ErrorKind::Host(exit) => exit,
            ErrorKind::Client(error) => {
                let fail = Self::from(*error);
                return Self { hint: hint.or(fail.hint), ..fail };
            }
        };
        Self { exit, message, hint }
    }
}

impl From<quorate_recover::Error> for Fail {
    fn from(quorate_recover::Error { kind, message, hint }: quorate_recover::Error) -> Self {
        use quorate_recover::ErrorKind;

        let exit = match kind {
            ErrorKind::Invalid => Exit::Invalid,
            ErrorKind::Usage => Exit::Usage,
            ErrorKind::Mismatch => Exit::CheckFailed,
            ErrorKind::WrongKey => Exit::NotAuthorised,
            ErrorKind::Conflict => Exit::Conflict,
            ErrorKind::Forged => Exit::Security,
            ErrorKind::TooFewShares => Exit::Ended,
            ErrorKind::Internal => Exit::Failed,
            ErrorKind::Host(exit) => exit,
        };
        Self { exit, message, hint }
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::{Error, Fix};

    use super::*;

    #[test]
    fn a_client_error_in_evidence_fails_as_it_does_elsewhere() {
        let error = || Error::Fix(Fix::Conflict { message: "taken".to_owned() });
        assert_eq!(Fail::from(quorate_evidence::Error::from(error())), Fail::from(error()));

        let hinted = quorate_evidence::Error { hint: Some("own".to_owned()), ..error().into() };
        assert_eq!(Fail::from(hinted), Fail::from(error()).hint("own"));
    }
}
