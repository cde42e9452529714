//! Bounds the growth of a key's history, which a new member must verify within one turn.
//!
//! The limit counts certificates, not calls: an aborted refresh is free, and one whose certificate
//! arrives late still counts. It survives a restart, and begins again when the members change.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_core::codec::{DecodeError, Reader, Writer};
use quorate_core::party::RecordStore as _;

use crate::limits::SECONDS_PER_REFRESH;
use crate::store::HostStore;
use crate::{Error, ErrorKind, Members};

/// The length of a key's history at one time. The store has that of the members' first refresh.
pub(crate) struct HistoryCheckpoint {
    fingerprint: [u8; 32],
    certificates: u64,
    unix_seconds: u64,
}

impl HistoryCheckpoint {
    pub(crate) fn new(members: &Members, certificates: u32, time: SystemTime) -> Self {
        Self {
            fingerprint: members.fingerprint(),
            certificates: certificates.into(),
            unix_seconds: time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs(),
        }
    }

    /// Refuses a refresh if the history has grown too fast since the stored checkpoint.
    pub(crate) async fn admit_refresh(
        &self,
        store: &mut HostStore,
        name: &str,
        initial_refreshes: u32,
    ) -> Result<(), Error> {
        let record = format!("refreshes.{name}");
        let stored = store.get(&record).await.map_err(Error::from_party)?;
        let first = stored.map(|bytes| Self::decode(&bytes)).transpose().map_err(|error| {
            ErrorKind::Store.with(format!("cannot read {record}: {error}; replace this member"))
        })?;
        let Some(first) = first.filter(|first| first.fingerprint == self.fingerprint) else {
            return store.put(&record, &self.encode()).await.map_err(Error::from_party);
        };

        let elapsed = self.unix_seconds.saturating_sub(first.unix_seconds);
        let allowed = u64::from(initial_refreshes).saturating_add(elapsed / SECONDS_PER_REFRESH);
        if self.certificates.saturating_sub(first.certificates) >= allowed {
            return Err(ErrorKind::LimitReached.with(format!(
                "key {name} was refreshed too often; wait a week, raise the refresh limit, or \
                 replace the member that refreshes it"
            )));
        }
        Ok(())
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.bytes(&self.fingerprint).u64(self.certificates).u64(self.unix_seconds);
        out.finish()
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let fingerprint = reader.array("fingerprint")?;
        let certificates = reader.u64("certificates")?;
        let unix_seconds = reader.u64("time")?;
        reader.finish("checkpoint")?;
        Ok(Self { fingerprint, certificates, unix_seconds })
    }
}
