//! Validates that domains and origins are in the canonical form that browsers report, so that they
//! can be compared as bytes.
//!
//! `rp_id` is WebAuthn's relying party id: the domain for which a passkey was created.

use super::PasskeyError;

/// RFC 1035, as text without a final dot.
const MAX_DOMAIN: usize = 253;
const MAX_LABEL: usize = 63;

fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=MAX_LABEL).contains(&label.len())
            && label.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    // A host that ends in a number is an IP address, for which browsers make no passkey.
    let is_name = |last: &str| last.starts_with(|c: char| c.is_ascii_lowercase());
    text.len() <= MAX_DOMAIN
        && text.split('.').all(is_label)
        && text.rsplit('.').next().is_some_and(is_name)
}

/// Returns whether a host equals a domain or is a subdomain of it.
pub(crate) fn is_within(host: &str, domain: &str) -> bool {
    host.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

pub(super) fn check_rp_id(rp_id: &str) -> Result<(), PasskeyError> {
    if is_domain(rp_id) { Ok(()) } else { Err(PasskeyError::RpId) }
}

pub(super) fn check(origin: &str, rp_id: &str) -> Result<(), PasskeyError> {
    let (scheme, authority) = origin.split_once("://").ok_or(PasskeyError::Origin)?;
    let (host, port) =
        authority.split_once(':').map_or((authority, None), |(host, port)| (host, Some(port)));

    let default_port = match scheme {
        "https" => 443,
        "http" if is_within(host, "localhost") => 80,
        _ => return Err(PasskeyError::Origin),
    };
    let is_port = |text: &str| {
        text.parse::<u16>()
            .is_ok_and(|port| port != 0 && port != default_port && port.to_string() == text)
    };
    if !is_domain(host) || !port.is_none_or(is_port) {
        return Err(PasskeyError::Origin);
    }

    if is_within(host, rp_id) { Ok(()) } else { Err(PasskeyError::ForeignOrigin) }
}
