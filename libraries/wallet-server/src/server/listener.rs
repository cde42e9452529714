//! The built-in HTTP/1.1 listener.

use std::sync::Arc;

use quorate_net::http::{CancellationToken, Listener};
use tokio::net::TcpListener;

use super::WalletServer;
use crate::Backend;

impl<B: Backend> WalletServer<B> {
    /// Serves plain HTTP until the future is dropped. A proxy must terminate TLS, and the hop from
    /// it must be private.
    pub async fn serve(self, listener: TcpListener) {
        self.listen(listener, None).await;
    }

    /// Serves HTTPS until the future is dropped.
    pub async fn serve_tls(self, listener: TcpListener, tls: Arc<rustls::ServerConfig>) {
        self.listen(listener, Some(tls)).await;
    }

    async fn listen(self, socket: TcpListener, tls: Option<Arc<rustls::ServerConfig>>) {
        let listener = Listener::new(socket, tls, self.replica.config.max_sockets);
        let respond = move |request| {
            let server = self.clone();
            async move { server.handle(request).await }
        };
        listener.serve(respond, CancellationToken::new()).await;
    }
}
