//! A memory image that is resumed twice brings back nonces that have been used (specification, 9.7).
//!
//! Nothing inside an image tells that it is a copy. Three things outside of it can: the wall clock, the hypervisor ([`generation`]) and the
//! other nodes ([`notes`]). On any of these signs everything that holds a nonce is dropped, and what is drawn afterwards depends on the sign
//! ([`coins`]), because the system's generator was part of the image.

mod asking;
mod coins;
mod generation;
mod notes;
pub(super) mod wire;

pub(super) use self::asking::Asked;
pub(super) use self::coins::Coins;
pub(super) use self::wire::NOTES;

use quorate_policy::cluster::ClusterFile;

use self::asking::Asking;
use self::generation::Generation;
use self::notes::Notes;
use super::{Engine, State};
use crate::clock::{ClockFault, Reading};
use crate::codec::Writer;
use crate::config::Snapshots;
use crate::failure::Refusal;

/// How much the wall clock may gain on the boot clock between two looks, in milliseconds: it is set by small steps, and reading both takes time.
const GAIN_MS: u64 = 2_000;

/// Refuses more confirmations than can be had, and warns of fewer than two copies must share an honest peer among.
pub(super) fn check_confirmations(
    settings: &Snapshots,
    cluster: &ClusterFile,
) -> Result<(), String> {
    let (wanted, peers) =
        (usize::from(settings.confirmations), cluster.nodes.len().saturating_sub(1));
    if wanted > peers {
        return Err(format!(
            "there are {peers} other nodes, and snapshots.confirmations in node.toml asks for {wanted}; lower it"
        ));
    }
    let enough = peers.saturating_add(cluster.threshold.into()).div_ceil(2);
    if (1..enough).contains(&wanted) {
        tracing::warn!(
            wanted,
            enough,
            "snapshots.confirmations is so low that two copies of this node can both be confirmed"
        );
    }
    Ok(())
}

/// What this memory has seen of the world outside of it.
pub(super) struct Image {
    /// The last look at the clocks.
    reading: Option<Reading>,
    generation: Generation,
    notes: Notes,
    asking: Asking,
    losses: u64,
    draws: u64,
}

impl Image {
    pub(super) fn new(settings: &Snapshots) -> Result<Self, ClockFault> {
        Ok(Self {
            reading: None,
            generation: Generation::open(settings)?,
            notes: Notes::default(),
            asking: Asking::new(settings),
            losses: 0,
            draws: 0,
        })
    }

    /// How often all nonces were dropped. One that was taken before the last time is not used.
    pub(super) const fn losses(&self) -> u64 {
        self.losses
    }

    /// The sign that this machine was resumed since the last look, if there is one.
    fn look(&mut self, reading: Reading) -> Result<Option<&'static str>, ClockFault> {
        let is_another = self.generation.has_changed()?;
        let ahead_ms = |reading: Reading| reading.wall_ms.saturating_sub(reading.boot_ms);
        let before = self.reading.replace(reading).unwrap_or(reading);
        Ok(if is_another {
            Some("the virtual machine is of another generation")
        } else if ahead_ms(reading).saturating_sub(ahead_ms(before)) > GAIN_MS {
            Some("the wall clock has gained on the boot clock")
        } else {
            None
        })
    }

    /// Everything in which two copies of this memory may differ; never the same twice in one of them.
    fn circumstances(&mut self) -> Vec<u8> {
        self.draws = self.draws.wrapping_add(1);
        Writer::new()
            .u64(self.draws)
            .u64(self.losses)
            .u64(self.reading.map_or(0, |reading| reading.wall_ms))
            .u64(self.reading.map_or(0, |reading| reading.boot_ms))
            .u64(self.generation.counter())
            .bytes(&self.notes.places())
            .finish()
    }
}

impl Engine {
    /// Reads the clocks. Whoever makes or uses a nonce does so first: those that another life of this memory may have used are dropped here.
    pub(super) fn read_clocks(&self, state: &mut State) -> Result<Reading, ClockFault> {
        let reading = (self.0.time)()?;
        if let Some(sign) = state.image.look(reading)? {
            // The records of a session have nonces too.
            self.tunnels().forget_all();
            self.drop_nonces(state, sign);
        }
        Ok(reading)
    }

    fn drop_nonces(&self, state: &mut State, sign: &str) {
        tracing::warn!(
            "{sign}: all nonces and pool entries are dropped, in case this memory is a copy"
        );
        self.note_evidence("possible-copy", None, sign);
        state.image.losses = state.image.losses.saturating_add(1);
        state.keys.values().for_each(|key| key.forget_nonces());
        self.pools().forget_all();
        self.leave_note(state);
    }

    /// Randomness for one purpose, which `about` describes as far as it is known.
    pub(super) fn coins(&self, state: &mut State, about: &[&[u8]]) -> Result<Coins, Refusal> {
        let (circumstances, system) = (state.image.circumstances(), &mut getrandom::SysRng);
        Coins::new(system, &self.0.who.identity, &circumstances, about)
            .map_err(|error| Refusal::unavailable(error.to_string(), "see the node's log"))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use quorate_core::id::NodeId;

    use super::wire::Page;
    use super::*;

    #[test]
    fn copies_that_have_seen_different_things_draw_in_different_circumstances() {
        let copy = |wall_ms, count| {
            let mut image = Image::new(&Snapshots::default()).unwrap();
            image.look(Reading::new(wall_ms, 1, [1; 16])).unwrap();
            let page = Page { boot: [2; 16], count, last: Vec::new() };
            image.notes.read(NodeId::from_bytes([3; 32]), &page);
            [image.circumstances(), image.circumstances()]
        };
        assert_eq!(copy(5, 1), copy(5, 1));
        let all = [copy(5, 1), copy(6, 1), copy(5, 2)].concat();
        assert_eq!(all.into_iter().collect::<BTreeSet<_>>().len(), 6);
    }
}
