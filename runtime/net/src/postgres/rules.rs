//! Chooses the checks of a server's certificate from the TLS parameters.

use std::{net::IpAddr, path::Path};

use tokio_postgres::{Config, config::Host};

use super::{
    Verification,
    url::{Mode, Parameters, Roots},
};

/// The released meanings of a connection string without `sslrootcert`. With that parameter, all
/// services agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsRules {
    /// A server on another machine is always authenticated.
    Coordinator,
    /// TLS always authenticates the server, by default with the system's CAs. `sslmode=disable`
    /// turns it off for any host.
    WalletServer,
}

/// Returns whether the host is local, so that the connection cannot be intercepted.
fn is_local(host: &Host) -> bool {
    match host {
        Host::Unix(_) => true,
        Host::Tcp(name) => {
            let address = name.parse::<IpAddr>();
            name == "localhost" || address.is_ok_and(|address| address.is_loopback())
        }
    }
}

/// Chooses the checks of the server's certificate; `None` for no TLS. Some modes are stricter than
/// in libpq.
pub(super) fn choose_verification<'a>(
    config: &Config,
    parameters: &'a Parameters,
    authority: Option<&'a Path>,
) -> Result<Option<Verification<'a>>, &'static str> {
    let mode = parameters.mode;
    let roots = parameters.roots.as_ref();
    let hosts = parameters.hosts(config);
    let addresses = parameters.addresses(config);
    let is_here = hosts.iter().all(is_local) && addresses.iter().all(IpAddr::is_loopback);
    let is_socket = addresses.is_empty() && hosts.iter().all(|host| matches!(host, Host::Unix(_)));
    let file = |path, checks_host| Ok(Some(Verification::File { path, checks_host }));

    if parameters.rules == TlsRules::WalletServer && (roots.is_none() || authority.is_some()) {
        return match (authority, mode) {
            _ if roots.is_some() => Err("`ca` and sslrootcert are both set; remove one"),
            (Some(path), Some(Mode::VerifyCa)) => file(path, false),
            (Some(path), _) => Ok(Some(Verification::WebPki(path))),
            (None, Some(Mode::VerifyCa)) => {
                Err("sslmode=verify-ca needs a CA; add sslrootcert=FILE")
            }
            (None, Some(Mode::Disable)) => Ok(None),
            (None, None | Some(Mode::Prefer)) if is_here => Ok(None),
            (None, _) => Ok(Some(Verification::System)),
        };
    }

    match (authority, roots, mode) {
        (Some(_), Some(_), _) => Err("`postgres_ca` and sslrootcert are both set; remove one"),
        // PostgreSQL offers no TLS on Unix sockets, and libpq ignores the TLS parameters there.
        _ if is_socket => Ok(None),
        (Some(path), None, _) => file(path, mode != Some(Mode::VerifyCa)),
        (None, _, Some(Mode::Disable)) | (None, None, None) if is_here => Ok(None),
        (None, _, Some(Mode::Disable)) => {
            Err("sslmode=disable is allowed only on this machine; use sslmode=verify-full")
        }
        (None, Some(Roots::File(path)), _) => {
            file(path, !matches!(mode, Some(Mode::Require | Mode::VerifyCa)))
        }
        (None, Some(Roots::System), _) => Ok(Some(Verification::System)),
        (None, None, Some(Mode::Prefer | Mode::Require)) if is_here => Ok(Some(Verification::None)),
        (None, None, Some(Mode::Require)) => Ok(Some(Verification::System)),
        (None, None, Some(Mode::VerifyCa | Mode::VerifyFull)) => Err(
            "this sslmode needs trusted certificates: add sslrootcert=FILE or sslrootcert=system, or set `postgres_ca`",
        ),
        (None, None, None | Some(Mode::Prefer)) => Err(
            "the database is on another machine: add sslmode=verify-full&sslrootcert=FILE, or set `postgres_ca` to the CA of its certificate",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::url;

    #[test]
    fn wallet_server_urls_keep_their_meaning_and_gain_the_verify_modes() {
        let path = Path::new("ca.pem");
        let system = Ok(Some(Verification::System));
        let web_pki = Ok(Some(Verification::WebPki(path)));
        let file = |checks_host| Ok(Some(Verification::File { path, checks_host }));

        for (text, authority, expected) in [
            ("host=localhost", None, Ok(None)),
            ("host=localhost sslmode=prefer target_session_attrs=read-only", None, Ok(None)),
            ("host=localhost sslmode=require", None, system),
            ("host=localhost hostaddr=192.0.2.1", None, system),
            ("host=localhost sslmode=disable", Some(path), web_pki),
            ("host=/run/postgresql", None, Ok(None)),
            ("host=db.example", None, system),
            ("host=db.example sslmode=prefer", None, system),
            ("host=db.example sslmode=disable", None, Ok(None)),
            ("host=db.example sslmode=require", Some(path), web_pki),
            ("host=db.example sslmode=verify-full", None, system),
            ("host=db.example sslmode=verify-full sslrootcert=ca.pem", None, file(true)),
            ("host=db.example sslmode=verify-ca", Some(path), file(false)),
            ("host=db.example sslmode=verify-ca", None, Err(())),
            ("host=db.example sslrootcert=ca.pem", Some(path), Err(())),
            ("host=db.example sslmode=disable sslrootcert=ca.pem", None, Err(())),
        ] {
            let (config, parameters) = url::parse(text, TlsRules::WalletServer).unwrap();
            let chosen = choose_verification(&config, &parameters, authority);
            assert_eq!(chosen.map_err(drop), expected, "{text}");
        }
    }
}
