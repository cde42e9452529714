//! The signer node. It holds one share of each key, verifies every request itself, and signs only
//! what its own policy allows.
//!
//! | module | purpose |
//! |---|---|
//! | [`config`] | reads `node.toml` |
//! | [`harden`] | protects the process's memory |
//! | [`seal`] | encrypts shares at rest; the only place that sees their bytes |
//! | [`store`] | the durable state, authenticated row by row |
//! | [`clock`] | trusted time |
//! | [`engine`] | decides every coordinator call from this node's own state |
//! | [`link`] | maintains the connections to coordinators |
//! | [`init`] | creates the store of a new node |
//!
//! The decision to sign is made in the crate `quorate-node-state`, which cannot read a secret.
//! Signature shares are released only through the `release` module.
//!
//! # Where to find a rule
//!
//! | rule | in `src/engine/` |
//! |---|---|
//! | routing calls and peer messages | `dispatch.rs` |
//! | the lock around the state; reading the clock under it | `shared.rs`, `shared/` |
//! | the age and single use of FROST nonces | `active_share.rs` |
//! | withholding a share until its rows and audit entry are durable | `signing/request.rs`, `audit/shares.rs` |
//! | the phases of a batch; receiving one | `signing/batch.rs`; `../link/calls.rs` |
//! | storing a pair check before it runs | `signing/preprocessing/run.rs` |
//! | the size of preprocessing runs | `pools/run_size.rs` |
//! | dropping nonces after a VM snapshot | `clone_detection.rs` |
//! | stopping after a revert of the disk | `revert.rs` |
//! | permitting a reshare | `ceremonies/reshare/permit.rs` |
//! | activating its result | `ceremonies/reshare/activate.rs` |
//! | storing and exchanging governance records | `governance.rs`, `governance/replication.rs` |
//! | catching up after a restore or after joining | `recovery.rs` |
//! | choosing a coordinator for a tunnel; peer versions | `peers/tunnels.rs`; `peers/versions.rs` |
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]
#![forbid(unsafe_code)]

pub mod clock;
pub mod config;
pub mod engine;
#[cfg(all(any(test, feature = "fuzzing"), not(quorate_node_only)))]
pub mod fuzzing;
pub mod harden;
pub mod init;
pub mod link;
#[cfg(test)]
mod log_capture;
mod release;
pub mod seal;
#[cfg(test)]
#[path = "../simulator/simulator.rs"]
mod simulator;
pub mod store;

use core::future::Future;
use core::pin::Pin;
use std::sync::{Arc, OnceLock};

use quorate_policy::ed25519::use_ed25519_verifier;
use tokio::sync::oneshot;

use clock::{ClockSample, check_namespace};
use engine::backup::source::BackupSource;

pub use config::{Config, ConfigError};
pub use engine::{Engine, OpenError, backup, export, host};
#[doc(inline)]
pub use quorate_node_state::codec::Malformed;
#[doc(inline)]
pub use quorate_node_state::refusal::NodeRefusal;

/// The error that stopped a node.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The node did not start.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The connection's configuration is unusable.
    #[error(transparent)]
    Link(#[from] link::LinkError),
    /// The metrics exporter failed to start.
    #[error(transparent)]
    Metrics(#[from] quorate_service::metrics::StartError),
    /// No seal device has responded for too long.
    #[error(transparent)]
    Withdrawn(#[from] seal::Withdrawn),
}

/// Runs a node until `shutdown` resolves. It writes no automatic backups; `quorate-node run` does.
///
/// # Errors
/// [`RunError`] if the node cannot start; a lost connection is not an error.
pub async fn run(config: Config, shutdown: impl Future<Output = ()>) -> Result<(), RunError> {
    fn report_unsupported(_: &Arc<BackupSource>) {
        tracing::error!("this program writes no automatic backups; use `quorate-node run`");
    }
    run_with_backups(config, shutdown, report_unsupported).await
}

/// Like [`run`]. If an automatic backup is configured, calls `start_backups` once the store is open.
///
/// # Errors
/// [`RunError`].
pub async fn run_with_backups(
    config: Config,
    shutdown: impl Future<Output = ()>,
    start_backups: fn(&Arc<BackupSource>),
) -> Result<(), RunError> {
    let running = Arc::new(OnceLock::new());
    let (started, start) = oneshot::channel();
    // Startup is not interrupted, so that a failed start is reported and a successful one is
    // logged.
    let shutdown = async {
        let _failed = start.await;
        shutdown.await;
    };

    let ended = tokio::select! {
        biased;
        ended = serve(config, Arc::clone(&running), started, start_backups) => ended,
        () = shutdown => Ok(()),
    };

    if let Some(engine) = running.get() {
        Engine::close(engine).await;
        tracing::info!("node stopped");
    }
    ended
}

/// Runs a node indefinitely. Returns a trait object because the body of an `async fn`, here the
/// whole node, is compiled again in every crate that awaits it.
fn serve(
    config: Config,
    running: Arc<OnceLock<Engine>>,
    started: oneshot::Sender<()>,
    start_backups: fn(&Arc<BackupSource>),
) -> Pin<Box<dyn Future<Output = Result<(), RunError>> + Send>> {
    Box::pin(async move {
        for missing in harden::harden() {
            tracing::warn!(%missing, "hardening incomplete");
        }
        quorate_core::verify::remember_valid_signatures();
        use_ed25519_verifier(quorate_core::verify::ed25519_verify_recurring);

        check_namespace().map_err(OpenError::from)?;
        let boot = ClockSample::kernel_boot();
        let engine = Engine::open(&config, Arc::new(move || ClockSample::take(boot)))?;
        tracing::info!(node = %engine.node(), index = config.index, software = engine::SOFTWARE, "node started");
        let engine = running.get_or_init(|| engine);

        // First log the seal changes made while the node was down.
        engine.tick_audit_log().await;
        engine.seals().record_start(engine.recorder());
        let exporter = quorate_service::metrics::Exporter::bind(&config.metrics).await?;
        if let Some(source) = engine.backup_source() {
            start_backups(source);
        }

        let _awaited = started.send(());
        let watched = engine.clone();
        quorate_service::systemd::ready(move || watched.clone().answers());
        tokio::select! {
            held = link::hold(engine, &config) => Ok(held?),
            never = engine.export_metrics(exporter, &config) => match never {},
            withdrawn = engine.seals().keep(engine.recorder()) => Err(withdrawn.into()),
        }
    })
}
