//! The metrics of a service that has no others: the expiry of its certificate and revocation list.

use std::net::SocketAddr;

use quorate_service::metrics::{Exporter, Scrape, Settings, tls::report_tls_files};

use crate::{context::Context, fail::Fail, output::Reply};

/// Runs `work`, and meanwhile serves the metrics of `party` if there is an address.
pub(crate) async fn serve_during(
    context: &Context,
    listen: Option<SocketAddr>,
    party: &str,
    work: impl Future<Output = Result<Reply, Fail>>,
) -> Result<Reply, Fail> {
    if listen.is_none() {
        return work.await;
    }

    let mut settings = Settings::default();
    settings.listen = listen;
    let exporter = Exporter::bind(&settings).await.map_err(Fail::failed)?;

    let cluster = context.cluster_file()?.cluster_id.to_string();
    let files = context.options("client").tls;
    let fill = Box::new(move |scrape: &mut Scrape| report_tls_files(scrape, &files));
    tokio::select! {
        ended = work => ended,
        never = exporter.run(cluster, party.to_owned(), fill) => match never {},
    }
}
