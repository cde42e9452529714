//! The record `channels.<name>`: connection counter, failed checks and spend records.

use std::io;

use super::error::stopped;
use super::signer::Role;
use super::{CloseReason, MAX_CHANNELS};
use crate::codec::{DecodeError, Reader, Writer};
use crate::id::NodeId;
use crate::party::records::{Records, VERSION, corrupt, read_version};
use crate::party::{PartyError, RecordStore};

/// Each lost swap is another handle's success, so only a flood of requests uses up all attempts.
pub(super) const MAX_SWAPS: usize = 64;

/// Stores that are made a millisecond apart share no counter value in their first million channels.
const COUNTERS_PER_MS: u64 = 1 << 20;

pub(super) fn contended(key: &str) -> PartyError {
    let why = format!("record {key} changes too often; send fewer requests at once");
    io::Error::new(io::ErrorKind::ResourceBusy, why).into()
}

impl<S: RecordStore> Records<S> {
    /// Starts the counter of a store whose identity other stores have too. An existing record
    /// stays, with its failed checks.
    pub(in crate::party) async fn start_channel_counter(
        &mut self,
        name: &str,
        unix_ms: u64,
    ) -> Result<(), PartyError> {
        let counter = unix_ms.saturating_mul(COUNTERS_PER_MS).min(u64::MAX / 2);
        let record = ChannelRegistry { counter, ..ChannelRegistry::default() };
        self.store.replace(&ChannelRegistry::key(name), None, &record.encode()).await?;
        Ok(())
    }

    /// Applies `change` atomically and durably. If it fails, nothing is written.
    pub(super) async fn update_registry<O>(
        &mut self,
        name: &str,
        change: impl Fn(&mut ChannelRegistry) -> Result<O, PartyError>,
    ) -> Result<O, PartyError> {
        let key = ChannelRegistry::key(name);
        for _ in 0..MAX_SWAPS {
            let stored = self.store.get(&key).await?;
            let old = stored.as_deref().map(Vec::as_slice);
            let record = old.map(ChannelRegistry::decode).transpose().map_err(corrupt(&key))?;
            let mut record = record.unwrap_or_default();
            let output = change(&mut record)?;
            if self.store.replace(&key, old, &record.encode()).await? {
                return Ok(output);
            }
        }
        Err(contended(&key))
    }
}

/// Identifies a channel at one end. The counter separates channels if the generator repeats, and
/// the random tag if the store is rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ConnectionId {
    pub(super) counter: u64,
    tag: [u8; 32],
}

#[derive(Debug, Default)]
pub(super) struct ChannelRegistry {
    counter: u64,
    peer: [u8; 32],
    failed_checks: u8,
    /// The last request of each channel of a server, least recently used first.
    spent: Vec<(ConnectionId, u32)>,
}

impl ChannelRegistry {
    /// Registers a channel. The spend record is created with the counter's value, so two copies of
    /// a process cannot each create one for the same secrets.
    pub(super) fn connect(
        &mut self,
        role: Role,
        peer: NodeId,
        tag: [u8; 32],
    ) -> Result<ConnectionId, PartyError> {
        if self.peer != *peer.as_bytes() {
            *self = Self { counter: self.counter, peer: *peer.as_bytes(), ..Self::default() };
        }
        self.check_unblocked(role)?;
        let next = self.counter.checked_add(1);
        self.counter = next.ok_or_else(|| stopped(CloseReason::Unavailable))?;
        let id = ConnectionId { counter: self.counter, tag };
        if role == Role::Server {
            if self.spent.len() >= MAX_CHANNELS {
                self.spent.remove(0);
            }
            self.spent.push((id, 0));
        }
        Ok(id)
    }

    /// Spends a request number. Of all copies of a channel, at most one succeeds.
    pub(super) fn spend(&mut self, id: ConnectionId, number: u32) -> Result<(), PartyError> {
        self.check_unblocked(Role::Server)?;
        let previous = number.checked_sub(1).map(|previous| (id, previous));
        let position = self.spent.iter().position(|record| Some(*record) == previous);
        self.spent.remove(position.ok_or_else(|| stopped(CloseReason::Expired))?);
        self.spent.push((id, number));
        Ok(())
    }

    pub(super) fn count_failure(&mut self, peer: NodeId, id: ConnectionId) {
        self.spent.retain(|(listed, _)| *listed != id);
        if self.peer == *peer.as_bytes() {
            self.failed_checks = self.failed_checks.saturating_add(1);
        }
    }

    pub(super) const fn unblock(&mut self) {
        self.failed_checks = 0;
    }

    pub(super) fn check_unblocked(&self, role: Role) -> Result<(), PartyError> {
        // A device blocks at once, so that a retry loop cannot give the server many attempts.
        let limit = match role {
            Role::Device => 1,
            Role::Server => 3,
        };
        if self.failed_checks < limit { Ok(()) } else { Err(stopped(CloseReason::Blocked)) }
    }

    /// Failed checks count against one peer, so a new device starts unblocked.
    pub(super) fn blocks_device(&self, device: NodeId) -> bool {
        self.peer == *device.as_bytes() && self.check_unblocked(Role::Server).is_err()
    }

    pub(super) fn key(name: &str) -> String {
        format!("channels.{name}")
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Writer::default();
        out.u8(VERSION).u64(self.counter).bytes(&self.peer).u8(self.failed_checks);
        for (id, number) in &self.spent {
            out.u64(id.counter).bytes(&id.tag).u32(*number);
        }
        out.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader)?;
        let mut registry = Self {
            counter: reader.u64("counter")?,
            peer: reader.array("peer")?,
            failed_checks: reader.u8("failed checks")?,
            spent: Vec::new(),
        };
        while !reader.is_empty() && registry.spent.len() < MAX_CHANNELS {
            let id = ConnectionId { counter: reader.u64("counter")?, tag: reader.array("tag")? };
            registry.spent.push((id, reader.u32("number")?));
        }
        reader.finish("channels")?;
        Ok(registry)
    }
}
