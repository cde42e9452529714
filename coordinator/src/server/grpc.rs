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
    FILE_DESCRIPTOR_SET, limits,
    v1::{
        address_book_server::AddressBookServer, allowances_server::AllowancesServer,
        audit_server::AuditServer, books_server::BooksServer, budgets_server::BudgetsServer,
        closings_server::ClosingsServer, fitness_server::FitnessServer,
        members_server::MembersServer, node_link_server::NodeLinkServer,
        node_reader_server::NodeReaderServer, node_recovery_server::NodeRecoveryServer,
        node_witness_server::NodeWitnessServer, operator_server::OperatorServer,
        proposals_server::ProposalsServer, quorate_server::QuorateServer,
        quotes_server::QuotesServer, readiness_server::ReadinessServer,
        readings_server::ReadingsServer, receipts_server::ReceiptsServer,
        recipients_server::RecipientsServer, recovery_server::RecoveryServer,
        renewals_server::RenewalsServer, restrictions_server::RestrictionsServer,
        transfers_server::TransfersServer,
    },
};
use quorate_tls::acceptor::{self, Incoming};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;
use tower::{layer::layer_fn, limit::GlobalConcurrencyLimitLayer};

use crate::health::GrpcHealth;

/// Maximum concurrent calls per connection. Nodes and busy backends use one connection each.
const CALLS_PER_CONNECTION: usize = 512;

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
        .add_service(AuditServer::new(api.clone()).max_decoding_message_size(limits::SMALL))
        .add_service(
            NodeWitnessServer::new(engine.audit.witnesses())
                .max_decoding_message_size(quorate_service::record::MESSAGE_BYTES),
        )
        .add_service(
            AllowancesServer::new(api.clone()).max_decoding_message_size(allowances::MAX_REPORT),
        )
        .add_service(ReadinessServer::new(api.clone()).max_decoding_message_size(limits::SMALL))
        .add_service(FitnessServer::new(api.clone()).max_decoding_message_size(limits::SMALL))
        .add_service(MembersServer::new(api.clone()).max_decoding_message_size(limits::SMALL))
        .add_service(RecoveryServer::new(api.clone()).max_decoding_message_size(limits::SMALL))
        .add_service(
            NodeRecoveryServer::new(engine.supervisor.recovery_streams())
                .max_decoding_message_size(limits::SMALL),
        )
        .add_service(ReadingsServer::new(api.clone()).max_decoding_message_size(limits::SMALL))
        .add_service(
            NodeReaderServer::new(engine.requests.summary_streams())
                .max_decoding_message_size(limits::READING),
        )
        .add_service(
            AddressBookServer::new(api.clone())
                .max_decoding_message_size(limits::REQUEST)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            ReceiptsServer::new(api.clone())
                .max_decoding_message_size(limits::REQUEST)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            ProposalsServer::new(api.clone())
                .max_decoding_message_size(limits::REQUEST)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            RestrictionsServer::new(api.clone())
                .max_decoding_message_size(limits::REQUEST)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            QuorateServer::new(api.clone())
                .max_decoding_message_size(limits::REQUEST)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            TransfersServer::new(api.clone())
                .max_decoding_message_size(limits::REQUEST)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            ClosingsServer::new(api.clone())
                .max_decoding_message_size(limits::SMALL)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            BooksServer::new(api.clone())
                .max_decoding_message_size(books::MAX_CALL)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            BudgetsServer::new(api.clone())
                .max_decoding_message_size(limits::SMALL)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            QuotesServer::new(api.clone())
                .max_decoding_message_size(limits::SMALL)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            RecipientsServer::new(api.clone())
                .max_decoding_message_size(limits::REQUEST)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            RenewalsServer::new(api.clone())
                .max_decoding_message_size(limits::REQUEST)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            OperatorServer::new(api)
                .max_decoding_message_size(limits::RECORDS)
                .max_encoding_message_size(limits::ANSWER),
        )
        .add_service(
            NodeLinkServer::new(link_service)
                .max_decoding_message_size(limits::NODE_FRAME)
                .max_encoding_message_size(limits::COORDINATOR_FRAME),
        )
        .serve_with_incoming_shutdown(incoming, stopping.clone().cancelled_owned());

    let task = tokio::spawn(async move {
        let _cancels = stopping.drop_guard();
        server.await
    });
    Ok(GrpcServer { health, task })
}
