//! The coordinator's reports on whether a payment could be signed now, what nodes wait for,
//! which retired nodes may still have shares, and whether the cluster is fit for funds.

use std::str::FromStr;

use quorate_proto::metadata::{SNAPSHOT_TIMEOUT, STALLED_WALLET};
use quorate_proto::v1::{self, readiness_client::ReadinessClient, recovery_client::RecoveryClient};
use quorate_proto::v1::{FitnessEvidence, FitnessQuery, fitness_client::FitnessClient};
use quorate_proto::v1::{FormerMembers, FormerMembersQuery, members_client::MembersClient};
use tonic::metadata::MetadataMap;

use super::Client;
use crate::{connect::ReadinessWarnings, error::Error};

/// Parses the values of a metadata key, and skips malformed ones.
fn parse_all<T: FromStr>(metadata: &MetadataMap, key: &'static str) -> Vec<T> {
    metadata.get_all(key).iter().filter_map(|value| value.to_str().ok()?.parse().ok()).collect()
}

impl Client {
    /// Whether a payment could be signed now, and what blocks it otherwise. The report is the
    /// coordinator's claim and is not verified.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unreachable.
    pub async fn readiness(&self) -> Result<v1::ReadinessReport, Error> {
        Ok(self.readiness_and_warnings().await?.0)
    }

    /// Like [`Client::readiness`], with its warnings.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unreachable.
    #[doc(hidden)]
    pub async fn readiness_and_warnings(
        &self,
    ) -> Result<(v1::ReadinessReport, ReadinessWarnings), Error> {
        let mut service = ReadinessClient::new(self.channel.clone());
        self.with_timeout(async move {
            let response = service.get_readiness(v1::ReadinessQuery {}).await?;
            let warnings = ReadinessWarnings {
                stalled_wallets: parse_all(response.metadata(), STALLED_WALLET),
                snapshot_timeouts: parse_all(response.metadata(), SNAPSHOT_TIMEOUT),
            };
            Ok(response.map(|report| (report, warnings)))
        })
        .await
    }

    /// Lists the conditions that block each restored or joining node. The report is not verified.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unreachable.
    pub async fn recovery_waits(&self) -> Result<Vec<v1::RecoveryWait>, Error> {
        let mut service = RecoveryClient::new(self.channel.clone());
        Ok(self.with_timeout(service.list_waits(v1::RecoveryQuery {})).await?.waits)
    }

    /// Returns the nodes' backup statements for a random challenge, and the coordinator's failed
    /// checks. Nothing is verified.
    ///
    /// # Errors
    /// The coordinator is unreachable.
    #[doc(hidden)]
    pub async fn fitness_evidence(&self, challenge: &[u8]) -> Result<FitnessEvidence, Error> {
        let mut service = FitnessClient::new(self.channel.clone());
        let query = FitnessQuery { challenge: challenge.to_vec().into() };
        self.with_timeout(async move { service.get_fitness_evidence(query).await }).await
    }

    /// Returns the retired nodes that may still have a share of a key that pays transfers. The report
    /// is not verified.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unreachable.
    #[doc(hidden)]
    pub async fn former_members(&self) -> Result<Vec<FormerMembers>, Error> {
        let mut service = MembersClient::new(self.channel.clone());
        Ok(self.with_timeout(service.list_former_members(FormerMembersQuery {})).await?.keys)
    }
}
