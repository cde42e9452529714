//! The gRPC services, each with its message limits.

use std::sync::Arc;

use quorate_coordinator_engine::{
    api::{Api, allowances, books},
    config::Config,
    engine::Engine,
    error::RunError,
    intake::unread::{Counted, Unread},
    links::LinkService,
};
use quorate_proto::{
    FILE_DESCRIPTOR_SET,
    limits::{ANSWER, COORDINATOR_FRAME, NODE_FRAME, READING, RECORDS, REQUEST, SMALL},
    v1::{
        address_book_server::AddressBookServer, allowances_server::AllowancesServer,
        approvals_server::ApprovalsServer, audit_server::AuditServer, books_server::BooksServer,
        budgets_server::BudgetsServer, closings_server::ClosingsServer,
        fitness_server::FitnessServer, members_server::MembersServer,
        node_link_server::NodeLinkServer, node_reader_server::NodeReaderServer,
        node_recovery_server::NodeRecoveryServer, node_witness_server::NodeWitnessServer,
        operator_server::OperatorServer, proposals_server::ProposalsServer,
        quorate_server::QuorateServer, quotes_server::QuotesServer,
        readiness_server::ReadinessServer, readings_server::ReadingsServer,
        receipts_server::ReceiptsServer, recipients_server::RecipientsServer,
        recovery_server::RecoveryServer, renewals_server::RenewalsServer,
        restrictions_server::RestrictionsServer, transfers_server::TransfersServer,
    },
};
use quorate_service::record::MESSAGE_BYTES;
use quorate_tls::acceptor::{self, Incoming};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tower::{layer::layer_fn, limit::GlobalConcurrencyLimitLayer};

use crate::health::GrpcHealth;

/// Maximum concurrent calls per connection. Nodes and busy backends use one connection each.
const CALLS_PER_CONNECTION: usize = 512;

/// Sets the longest message that a service receives and, optionally, the longest that it sends. The
/// generated servers share no trait for these methods.
macro_rules! limited {
    ($service:expr, $receives:expr $(, $sends:expr)?) => {
        $service.max_decoding_message_size($receives)$(.max_encoding_message_size($sends))?
    };
}

/// A running gRPC server.
pub(super) struct GrpcServer {
    pub(super) health: GrpcHealth,
    pub(super) task: JoinHandle<Result<(), tonic::transport::Error>>,
}

/// Serves until `stopping`, and cancels it if the server ends by itself.
pub(super) async fn start(
    config: &Config,
    engine: &Engine,
    api: Api,
    link_service: LinkService,
    unread: Arc<Unread>,
    incoming: Incoming,
    stopping: CancellationToken,
) -> Result<GrpcServer, RunError> {
    let (reporter, health_service) = tonic_health::server::health_reporter();
    let mut health = GrpcHealth::new(reporter);
    health.update(&engine.supervisor).await;
    let reflection = tonic_reflection::server::Builder::configure()
        .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
        .build_v1()
        .map_err(|error| {
            RunError::Tls(format!("the compiled service description is damaged: {error}"))
        })?;

    let server = acceptor::server()
        .concurrency_limit_per_connection(CALLS_PER_CONNECTION)
        .max_concurrent_streams(u32::try_from(CALLS_PER_CONNECTION).ok())
        .timeout(config.limits.call_timeout)
        .layer(GlobalConcurrencyLimitLayer::new(config.limits.concurrent_calls))
        .layer(layer_fn(move |services: Routes| Counted::new(services, Arc::clone(&unread))))
        .add_service(health_service)
        .add_service(reflection)
        .add_service(limited!(AuditServer::new(api.clone()), SMALL))
        .add_service(limited!(NodeWitnessServer::new(engine.audit.witnesses()), MESSAGE_BYTES))
        .add_service(limited!(AllowancesServer::new(api.clone()), allowances::MAX_REPORT))
        .add_service(limited!(ReadinessServer::new(api.clone()), SMALL))
        .add_service(limited!(FitnessServer::new(api.clone()), SMALL))
        .add_service(limited!(MembersServer::new(api.clone()), SMALL))
        .add_service(limited!(RecoveryServer::new(api.clone()), SMALL))
        .add_service(limited!(NodeRecoveryServer::new(engine.supervisor.recovery_streams()), SMALL))
        .add_service(limited!(ReadingsServer::new(api.clone()), SMALL))
        .add_service(limited!(NodeReaderServer::new(engine.requests.summary_streams()), READING))
        .add_service(limited!(AddressBookServer::new(api.clone()), REQUEST, ANSWER))
        .add_service(limited!(ReceiptsServer::new(api.clone()), REQUEST, ANSWER))
        .add_service(limited!(ProposalsServer::new(api.clone()), REQUEST, ANSWER))
        .add_service(limited!(RestrictionsServer::new(api.clone()), REQUEST, ANSWER))
        .add_service(limited!(QuorateServer::new(api.clone()), REQUEST, ANSWER))
        .add_service(limited!(ApprovalsServer::new(api.clone()), REQUEST, ANSWER))
        .add_service(limited!(TransfersServer::new(api.clone()), REQUEST, ANSWER))
        .add_service(limited!(ClosingsServer::new(api.clone()), SMALL, ANSWER))
        .add_service(limited!(BooksServer::new(api.clone()), books::MAX_CALL, ANSWER))
        .add_service(limited!(BudgetsServer::new(api.clone()), SMALL, ANSWER))
        .add_service(limited!(QuotesServer::new(api.clone()), SMALL, ANSWER))
        .add_service(limited!(RecipientsServer::new(api.clone()), REQUEST, ANSWER))
        .add_service(limited!(RenewalsServer::new(api.clone()), REQUEST, ANSWER))
        .add_service(limited!(OperatorServer::new(api), RECORDS, ANSWER))
        .add_service(limited!(NodeLinkServer::new(link_service), NODE_FRAME, COORDINATOR_FRAME))
        .serve_with_incoming_shutdown(incoming, stopping.clone().cancelled_owned());

    let task = tokio::spawn(async move {
        let _cancels = stopping.drop_guard();
        server.await
    });
    Ok(GrpcServer { health, task })
}
