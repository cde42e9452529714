//! Publishes the coordinator's readiness through the standard gRPC health service.

use std::time::Duration;

use quorate_coordinator_engine::engine::Supervisor;
use quorate_proto::v1::{operator_server, quorate_server};
use tonic_health::{ServingStatus, server::HealthReporter};

/// The pause between two updates.
const INTERVAL: Duration = Duration::from_millis(250);

/// The name under which the protocol reports the whole server.
const SERVER: &str = "";

/// The coordinator's present health.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Accepts {
    payments: bool,
    administration: bool,
}

/// The statuses of the gRPC health service.
pub(crate) struct GrpcHealth {
    reporter: HealthReporter,
    /// Saves needless updates, each of which wakes all watchers.
    published: Option<Accepts>,
}

impl GrpcHealth {
    pub(crate) const fn new(reporter: HealthReporter) -> Self {
        Self { reporter, published: None }
    }

    /// Publishes the engine's state if it has changed.
    pub(crate) async fn update(&mut self, supervisor: &Supervisor) {
        let payments = supervisor.accepts_payments();
        let administration = supervisor.accepts_administration();
        self.publish(Accepts { payments, administration }).await;
    }

    /// Keeps the statuses up to date; never returns.
    pub(crate) async fn follow(&mut self, supervisor: &Supervisor) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            self.update(supervisor).await;
        }
    }

    /// Reports every service as not serving.
    pub(crate) async fn shut_down(&mut self) {
        self.publish(Accepts { payments: false, administration: false }).await;
    }

    async fn publish(&mut self, accepts: Accepts) {
        if self.published == Some(accepts) {
            return;
        }

        // A call that is cancelled halfway must not hide the next one.
        self.published = None;
        for (service, is_serving) in [
            (SERVER, accepts.payments),
            (quorate_server::SERVICE_NAME, accepts.payments),
            (operator_server::SERVICE_NAME, accepts.administration),
        ] {
            let status =
                if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
            self.reporter.set_service_status(service, status).await;
        }
        self.published = Some(accepts);
    }
}
