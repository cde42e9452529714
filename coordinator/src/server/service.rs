//! One run of the coordinator on one store. It starts the links, the engine and the listeners in
//! this order, and stops them in reverse.

use std::{sync::Arc, time::Duration};

use quorate_coordinator_engine::{
    api::Api,
    clock,
    engine::{Engine, Supervisor},
    error::RunError,
    intake::unread::Unread,
    links::{LinkService, Links},
    tasks::Tasks,
};
use quorate_coordinator_store::store::Store;
use quorate_coordinator_web::http;
use quorate_service::{metrics::Exporter, systemd};
use quorate_tls::{
    acceptor::{self, Monitor},
    config::{ConfigError, Files},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    Setup,
    grpc::{self, GrpcServer},
};
use crate::Config;

/// Time allowed for closing connections and ending background tasks after the drain.
const CLOSING: Duration = Duration::from_secs(5);

/// A running coordinator.
pub(super) struct Service {
    supervisor: Arc<Supervisor>,
    links: Arc<Links>,
    monitor: Monitor,
    grpc: GrpcServer,
    tasks: Tasks,
    stopping: CancellationToken,
    _stop_on_drop: DropGuard,
}

impl Service {
    pub(super) async fn start(setup: &Setup, store: Store) -> Result<Self, RunError> {
        let Setup { config, cluster, roster, grpc_port, http_port } = setup;
        let tasks = Tasks::default();
        let stopping = CancellationToken::new();
        // A start that fails must leave no task behind, because another may follow it.
        let stop_on_drop = stopping.clone().drop_guard();
        tasks.spawn(clock::save_periodically(config.store.clone(), stopping.clone()));

        let cluster_id = cluster.cluster_id.to_string();
        let (links, reports) = Links::new(cluster_id, Arc::clone(roster), config.links.clone());
        let engine = Engine::load(
            config.clone(),
            cluster.clone(),
            Arc::clone(&links),
            store,
            tasks.clone(),
            stopping.clone(),
        )
        .await?;

        let mut options = acceptor::Options::coordinator(files(config), cluster.cluster_id.clone());
        options.limits.connections = config.limits.connections;
        let (incoming, monitor) = acceptor::accept(grpc_port.listener()?, options)
            .map_err(|error| tls_failed(config, error))?;
        let channel_events = monitor.events();
        let mut web = None;
        if let (Some(port), Some(settings)) = (http_port, &config.http) {
            web = Some(http::Listener::new(port.listener()?, config, settings, monitor.clone())?);
        }
        let exporter = Exporter::bind(&config.metrics).await?;

        let supervisor = Arc::clone(&engine.supervisor);
        supervisor.start(reports, channel_events, exporter);
        let api = Api::new(
            Arc::clone(&engine),
            monitor.clone(),
            &config.limits,
            tasks.clone(),
            stopping.clone(),
        );
        let unread = Unread::new(&config.limits);
        if let Some(web) = web {
            tasks.spawn(Arc::clone(&engine.queries).index_payments());
            tasks.spawn(web.serve(api.clone(), Arc::clone(&unread), stopping.clone()));
        }
        let link_service = LinkService::new(Arc::clone(&links), tasks.clone());
        let grpc =
            grpc::start(config, &engine, api, link_service, unread, incoming, stopping.clone())
                .await?;

        tracing::info!(address = %grpc_port.address, "coordinator ready");
        notify_systemd(&supervisor);
        Ok(Self { supervisor, links, monitor, grpc, tasks, stopping, _stop_on_drop: stop_on_drop })
    }

    /// Keeps the health service up to date. Returns only if the gRPC server has ended.
    pub(super) async fn serve(&mut self) {
        self.stopping.run_until_cancelled(self.grpc.health.follow(&self.supervisor)).await;
    }

    /// Refuses new requests, and waits at most `limit` for the signatures in progress.
    pub(super) async fn drain(&mut self, limit: Duration) {
        tracing::info!("shutting down: refusing new requests and finishing signatures in progress");
        self.grpc.health.shut_down().await;
        if tokio::time::timeout(limit, self.supervisor.drain()).await.is_err() {
            tracing::warn!(
                "some signatures did not finish in time; they resume after the next start"
            );
        }
    }

    /// Closes the connections, ends the tasks and completes the audit log.
    pub(super) async fn stop(mut self) -> Result<(), RunError> {
        self.grpc.health.shut_down().await;
        self.stopping.cancel();
        self.links.close();
        let served = tokio::time::timeout(CLOSING, &mut self.grpc.task).await;
        self.grpc.task.abort();

        // An endless stream, such as a health watch, would keep its caller on this stopped engine.
        for peer in self.monitor.peers() {
            let _closed = self.monitor.close(peer.pin);
        }
        if tokio::time::timeout(CLOSING, self.tasks.finish()).await.is_err() {
            tracing::warn!("background work did not end in time");
        }
        self.supervisor.close().await;

        match served {
            Ok(Ok(Err(error))) => Err(RunError::Server(error)),
            _ => Ok(()),
        }
    }
}

/// Reports readiness and feeds the watchdog, also between this run and the next. Ending the process
/// then would not bring the database back.
fn notify_systemd(supervisor: &Arc<Supervisor>) {
    let watched = Arc::downgrade(supervisor);
    systemd::ready(move || {
        let supervisor = watched.upgrade();
        async move {
            match supervisor {
                Some(supervisor) => supervisor.is_responsive().await,
                None => true,
            }
        }
    });
}

fn tls_failed(config: &Config, error: ConfigError) -> RunError {
    match (error, quorate_keystore::KeyFile::read(&config.tls.key)) {
        (ConfigError::Refused(why), Ok(Some(_))) => RunError::Device(why),
        (error, _) => RunError::Tls(error.to_string()),
    }
}

fn files(config: &Config) -> Files {
    Files {
        ca: config.tls.ca.clone(),
        crl: config.tls.crl.clone(),
        cert: config.tls.cert.clone(),
        key: config.tls.key.clone(),
    }
}
