//! Connects to PostgreSQL with a connection string of libpq.
//!
//! **No call waits for a server without a deadline.** A server that hangs still answers TCP
//! keepalives, and its own timeouts hang with it, so only the client can end the wait.

use parking_lot::{Mutex, MutexGuard};
use std::{error::Error as _, path::Path, sync::Arc};

use rustls::ClientConfig;
use tokio_postgres::{
    Config,
    config::{SslMode, SslNegotiation},
};

pub use self::{
    connection::{CallError, Connection},
    pem::PemReader,
    rules::TlsRules,
    search::ConnectError,
    tls::{Verification, client_config},
};
use self::{
    hosts::ListedHost,
    search::SearchHistory,
    url::{Mode, Parameters, Roots},
};

mod connection;
mod hosts;
mod pem;
mod rules;
mod search;
#[cfg(test)]
mod tests;
mod tls;
mod url;

/// The servers of a database, and the TLS settings. Clones share what they learn about the servers.
#[derive(Clone)]
pub struct Connector {
    /// The driver's settings, to which a service adds its own. The hosts in it are not used.
    pub config: Config,
    hosts: Vec<ListedHost>,
    tls: Option<Arc<TlsSource>>,
    history: Arc<Mutex<SearchHistory>>,
}

impl core::fmt::Debug for Connector {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        // The driver leaves the password out.
        f.debug_struct("Connector").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Connector {
    /// Parses a connection string and loads the files that it names, relative to `base`.
    /// `authority` is the CA file of the service's own setting.
    ///
    /// # Errors
    /// A description of the problem, without the password.
    pub fn load(
        text: &str,
        rules: TlsRules,
        authority: Option<&Path>,
        base: &Path,
        reader: PemReader,
    ) -> Result<Self, String> {
        let (mut config, mut parameters) = url::parse(text, rules)?;
        if let Some(Roots::File(path)) = &mut parameters.roots {
            *path = base.join(&*path);
        }
        parameters.cert = parameters.cert.map(|path| base.join(path));
        parameters.key = parameters.key.map(|path| base.join(path));
        let hosts = hosts::list(&config, &parameters)?;

        let verification = rules::choose_verification(&config, &parameters, authority)?;
        let mode = match (verification, parameters.mode) {
            (None, _) => SslMode::Disable,
            (Some(Verification::None), Some(Mode::Prefer)) => SslMode::Prefer,
            (Some(_), _) => SslMode::Require,
        };
        if mode == SslMode::Prefer && config.get_ssl_negotiation() == SslNegotiation::Direct {
            return Err("sslnegotiation=direct needs sslmode=require or stronger".to_owned());
        }
        config.ssl_mode(mode);

        let mut tls = None;
        if mode != SslMode::Disable {
            let config = config.clone();
            let authority = authority.map(Path::to_owned);
            let read = move || read_tls_files(&config, &parameters, authority.as_deref(), reader);
            tls = Some(TlsSource::new(read)?);
        }
        Ok(Self { config, hosts, tls, history: Arc::default() })
    }

    /// Parses a wallet server's connection string, and requires `tls` under every `sslmode`.
    ///
    /// # Errors
    /// As for [`Self::load`].
    pub fn with_tls(text: &str, tls: Arc<ClientConfig>) -> Result<Self, String> {
        let (mut config, parameters) = url::parse(text, TlsRules::WalletServer)?;
        if parameters.roots.is_some() || parameters.cert.is_some() {
            return Err("`with_tls` replaces sslrootcert, sslcert and sslkey; remove them".into());
        }
        config.ssl_mode(SslMode::Require);

        let hosts = hosts::list(&config, &parameters)?;
        let tls = TlsSource::new(move || Ok(ClientConfig::clone(&tls)))?;
        Ok(Self { config, hosts, tls: Some(tls), history: Arc::default() })
    }
}

fn read_tls_files(
    config: &Config,
    parameters: &Parameters,
    authority: Option<&Path>,
    reader: PemReader,
) -> Result<ClientConfig, String> {
    let verification = rules::choose_verification(config, parameters, authority)?;
    let verification = verification.ok_or("this connection string does not use TLS")?;
    let identity = parameters.cert.as_deref().zip(parameters.key.as_deref());
    client_config(verification, identity, reader)
}

/// TLS settings that are read again for each connection, as in libpq, so that renewed certificates
/// need no restart.
struct TlsSource {
    read: Box<dyn Fn() -> Result<ClientConfig, String> + Send + Sync>,
    last_valid: Mutex<ClientConfig>,
}

impl TlsSource {
    fn new(
        read: impl Fn() -> Result<ClientConfig, String> + Send + Sync + 'static,
    ) -> Result<Arc<Self>, String> {
        let last_valid = Mutex::new(read()?);
        Ok(Arc::new(Self { read: Box::new(read), last_valid }))
    }

    /// Returns the files' settings, or the last valid ones: a key may arrive after its certificate.
    fn current(&self) -> ClientConfig {
        match (self.read)() {
            Ok(settings) => *lock(&self.last_valid) = settings,
            Err(error) => {
                tracing::warn!(
                    error,
                    "the database's TLS files are unusable, so the previous ones stay in use; correct them"
                );
            }
        }
        lock(&self.last_valid).clone()
    }
}

/// Checks the syntax and parameters of a connection string, without reading any file.
///
/// # Errors
/// As for [`Connector::load`].
pub fn check_url(text: &str, rules: TlsRules) -> Result<(), String> {
    let (config, parameters) = url::parse(text, rules)?;
    hosts::list(&config, &parameters).map(drop)
}

/// Describes a driver error, including its source.
fn describe(error: &tokio_postgres::Error) -> String {
    let cause = error.source().map(|cause| format!(": {cause}"));
    format!("{error}{}", cause.unwrap_or_default())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
