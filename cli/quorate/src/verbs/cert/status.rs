//! `quorate cert status`: when each certificate and the revocation list expire.

use quorate_founding::{
    authority::{Certificate, ClusterDir, format_time, now},
    layout::HolderKind,
};
use serde_json::json;

use super::DAY;
use crate::{
    fail::{Exit, Fail},
    output::Reply,
};

/// The state of a certificate or of the revocation list.
#[derive(Clone, Copy, PartialEq, Eq)]
enum CertificateState {
    Good,
    ExpiresSoon,
    Expired,
    Revoked,
}

impl CertificateState {
    /// Returns the state of something that is not revoked. It expires soon within `warning` seconds.
    const fn of(until: u64, now: u64, warning: u64) -> Self {
        if until <= now {
            Self::Expired
        } else if until < now.saturating_add(warning) {
            Self::ExpiresSoon
        } else {
            Self::Good
        }
    }

    const fn as_str(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::ExpiresSoon => "expires soon",
            Self::Expired => "EXPIRED",
            Self::Revoked => "revoked",
        }
    }
}

struct Row {
    who: String,
    /// The holder's kind, for a certificate issued by name.
    kind: Option<HolderKind>,
    serial: String,
    until: u64,
    state: CertificateState,
}

impl Row {
    /// A person or client may be revoked for good, but a service needs a new certificate.
    fn needs_no_action(&self) -> bool {
        self.state == CertificateState::Good
            || (self.kind.is_some() && self.state == CertificateState::Revoked)
    }
}

pub(super) fn run(ca: &ClusterDir, warn_days: u16) -> Result<Reply, Fail> {
    let list = ca.revocations()?;
    let now = now()?;
    let warning = u64::from(warn_days).saturating_mul(DAY);

    let mut rows = vec![Row {
        who: "revocation list".to_owned(),
        kind: None,
        serial: format!("number {}", list.number),
        until: list.next_update,
        state: CertificateState::of(list.next_update, now, warning),
    }];
    for Certificate { holder, kind, leaf } in ca.certificates()? {
        let state = if list.names(&leaf.serial) {
            CertificateState::Revoked
        } else {
            CertificateState::of(leaf.not_after, now, warning)
        };
        let kind = kind.filter(|kind| *kind != HolderKind::Service);
        rows.push(Row {
            who: holder,
            kind,
            serial: leaf.serial.to_string(),
            until: leaf.not_after,
            state,
        });
    }

    let mut human = String::new();
    let mut certificates = Vec::new();
    for Row { who, kind, serial, until, state } in &rows {
        let state = state.as_str();
        let days = until.saturating_sub(now) / DAY;
        human.push_str(&format!(
            "{who:<16} {state:<13} until {} ({days} days)  {serial}{}\n",
            format_time(*until),
            kind.map(|kind| format!("  {kind}")).unwrap_or_default()
        ));
        certificates.push(json!({
            "who": who, "serial": serial, "not_after": until, "days": days, "state": state,
            "kind": kind.map(|kind| kind.to_string()),
        }));
    }

    let good = rows.iter().all(Row::needs_no_action);
    if !good {
        human.push_str("renew certificates with `quorate cert renew` or `quorate cert request` on their hosts or `quorate cert rotate WHO` here, and the revocation list with `quorate cert crl`\n");
    }

    let reply = Reply::new(human, json!({"certificates": certificates, "good": good}));
    Ok(if good { reply } else { reply.exit(Exit::CheckFailed) })
}

#[cfg(test)]
mod tests {
    use super::CertificateState;

    #[test]
    fn the_states_keep_their_released_names() {
        let state = |until| CertificateState::of(until, 100, 10).as_str();

        assert_eq!(state(110), "good");
        assert_eq!(state(109), "expires soon");
        assert_eq!(state(100), "EXPIRED");
        assert_eq!(CertificateState::Revoked.as_str(), "revoked");
    }
}
