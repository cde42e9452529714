//! Key generation, driven as a coordinator would.

use std::time::Duration;

use quorate_core::keys::PublicKeyPackage;
use quorate_proto::v1;
use quorate_proto::v1::coordinator_frame::Body as Call;
use quorate_proto::v1::node_frame::Body as Answer;

use super::{Cluster, NOW, wait_for};

impl Cluster {
    /// A key generation request with the earliest timestamp.
    pub(crate) fn order(name: &str, scheme: &str) -> v1::StartDkg {
        Self::order_of(NOW, name, scheme)
    }

    /// A key generation request whose id carries the given time.
    pub(crate) fn order_of(ms: u64, name: &str, scheme: &str) -> v1::StartDkg {
        let mut request = [0xd6; 32];
        request[..8].copy_from_slice(&ms.to_be_bytes());
        request[8..8 + name.len()].copy_from_slice(name.as_bytes());
        v1::StartDkg {
            name: name.to_owned(),
            scheme: scheme.to_owned(),
            threshold: 2,
            request_id: request.to_vec().into(),
            attempt: 0,
            deadline_ms: 60_000,
            nodes: Vec::new(),
            import: None,
        }
    }

    /// Makes a key on all nodes.
    pub(crate) async fn generate(&mut self, name: &str, scheme: &str) -> PublicKeyPackage {
        let mut order = Self::order(name, scheme);
        order.nodes = (1..=u32::try_from(self.committee).unwrap()).collect();
        for node in 0..self.committee {
            let Ok(Answer::DkgProgress(started)) =
                self.call(node, Call::StartDkg(order.clone())).await
            else {
                panic!("not started")
            };
            assert_eq!(started.stage, "round1");
        }
        self.finish(&order).await
    }

    pub(crate) async fn finish(&mut self, order: &v1::StartDkg) -> PublicKeyPackage {
        let has_it = |node| {
            let keys = self.engine(node).status().keys;
            keys.iter().any(|key| key.state == "active" && key.request_id == order.request_id)
        };
        let all = || (0..self.committee).all(has_it).then_some(());
        let first = wait_for(|| (0..self.committee).any(has_it).then_some(())).await;
        let soon = tokio::time::timeout(Duration::from_secs(5), wait_for(all)).await;
        if first.is_some() && soon.is_err() {
            // A finished node sends nothing more, so a node that missed the last message gets it
            // from the coordinator.
            self.hand_over(order).await;
        }
        assert!(wait_for(all).await.is_some(), "no key: {:?}", self.progress.lock());
        // A node activates its pair setups just after the key, and before it answers anything else.
        for node in 0..self.committee {
            let query = Call::StatusQuery(v1::StatusQuery {});
            self.call(node, query).await.unwrap();
        }
        let Ok(Answer::DkgProgress(active)) = self.call(0, Call::StartDkg(order.clone())).await
        else {
            panic!("no answer")
        };
        assert_eq!(active.stage, "active");
        let package = PublicKeyPackage::decode(&active.public_package).unwrap();
        self.keys.insert(order.name.clone(), package.clone());
        package
    }

    /// Gives every node the certificate of a key generation that all have signed.
    async fn hand_over(&self, order: &v1::StartDkg) {
        let part = |node| {
            let keys = self.engine(node).status().keys;
            let mut own = keys.into_iter();
            own.find(|key| key.request_id == order.request_id).map(|key| key.certificate_part)
        };
        let parts = (0..self.committee).filter_map(part);
        let certificate =
            v1::DkgCertificate { request_id: order.request_id.clone(), parts: parts.collect() };
        for node in 0..self.committee {
            self.call(node, Call::DkgCertificate(certificate.clone())).await.unwrap();
        }
    }

    pub(crate) fn key_id(&self, name: &str) -> [u8; 32] {
        *self.keys[name].key_id().as_bytes()
    }
}
