//! A store and a transport that inject planned faults, and record the causal order of writes.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use quorate_core::envelope::{Envelope, Kind};
use quorate_core::party::RecordStore;
use quorate_core::session::{Inbound, Outbound, Recipient};
use quorate_core::{Transport, Zeroizing};

use super::{ALL, CHEATER};
use crate::party::channel::loopback::{Disk, MemoryStore};
use crate::party::cluster::{Channel, Cluster, FRAME_HEADER, KEY, envelope_of, now};

const HELLO: u8 = 1;
const HELLO_NONCE: usize = 38 + KEY.len();

/// For each party, the number of its writes that precede an event.
pub(super) type VectorClock = [u8; 3];
/// The frames sent, by sender and receiver.
pub(super) type Frames = BTreeMap<(usize, usize), Vec<Vec<u8>>>;
/// Faults by the number of the write, send or flush that they affect.
pub(super) type FaultPlan = BTreeMap<usize, Fault>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The write fails. With `restarts` this is a crash; otherwise the handle stays in use.
    Write { applied: bool, restarts: bool },
    /// The frame does not arrive.
    Lose,
    /// After this frame, all frames that the link has carried in this run arrive again.
    Repeat,
    /// The link stalls until all parties wait.
    Delay,
    /// The transport delivers, but reports an error.
    TransportError,
    /// The cheater sends this peer nothing more.
    Withhold,
    /// The cheater sends this peer another version, validly signed, and may add the original.
    Equivocate { sends_both: bool },
    /// The cheater first sends its frames of earlier calls again.
    ReplayFrames,
    /// The cheater sends an earlier call's message of the same kind in this session's frame.
    ReplayMessage,
}

const WRITE_FAULTS: [Fault; 4] = [
    Fault::Write { applied: false, restarts: true },
    Fault::Write { applied: true, restarts: true },
    Fault::Write { applied: false, restarts: false },
    Fault::Write { applied: true, restarts: false },
];

/// The faults of one run, and its observations.
#[derive(Default)]
pub(super) struct Trace {
    /// `None` while no faults occur.
    pub(super) plan: Option<FaultPlan>,
    /// The faults that were possible at each write, send and flush.
    pub(super) choices: Vec<Vec<Fault>>,
    /// Each party's records after each of its writes.
    pub(super) writes: [Vec<(VectorClock, Disk)>; 3],
    pub(super) frames: Frames,
    pub(super) has_crashed: [bool; 3],
    /// Whether the transport has been given a signature share.
    pub(super) has_released: [bool; 3],
    earlier_frames: Frames,
    clocks: [VectorClock; 3],
    withheld: BTreeSet<(usize, usize)>,
}

impl Trace {
    pub(super) fn new(plan: FaultPlan, earlier_frames: Frames) -> Self {
        Self { plan: Some(plan), earlier_frames, ..Self::default() }
    }

    fn choose(&mut self, possible: &[Fault]) -> Option<Fault> {
        let fault = self.plan.as_ref()?.get(&self.choices.len()).copied();
        assert!(fault.is_none_or(|fault| possible.contains(&fault)), "the run is not repeatable");
        self.choices.push(possible.to_vec());
        fault
    }
}

pub(super) struct FaultyStore<'a> {
    pub(super) node: usize,
    pub(super) inner: MemoryStore,
    pub(super) trace: &'a RefCell<Trace>,
}

impl FaultyStore<'_> {
    fn write<T>(&mut self, write: impl FnOnce(&mut MemoryStore) -> io::Result<T>) -> io::Result<T> {
        let (node, trace) = (self.node, &mut *self.trace.borrow_mut());
        let fault = trace.choose(&WRITE_FAULTS);
        trace.has_crashed[node] |= matches!(fault, Some(Fault::Write { restarts: true, .. }));
        if !matches!(fault, Some(Fault::Write { applied: false, .. })) {
            let result = write(&mut self.inner);
            trace.clocks[node][node] += 1;
            trace.writes[node].push((trace.clocks[node], self.inner.disk.borrow().clone()));
            if fault.is_none() {
                return result;
            }
        }
        Err(io::ErrorKind::Interrupted.into())
    }
}

impl RecordStore for FaultyStore<'_> {
    async fn get(&mut self, key: &str) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
        self.inner.get(key).await
    }

    async fn list(&mut self, prefix: &str) -> io::Result<Vec<String>> {
        self.inner.list(prefix).await
    }

    async fn create(&mut self, key: &str, value: &[u8]) -> io::Result<bool> {
        self.write(|store| now(store.create(key, value)))
    }

    async fn put(&mut self, key: &str, value: &[u8]) -> io::Result<()> {
        self.write(|store| now(store.put(key, value)))
    }

    async fn erase(&mut self, key: &str) -> io::Result<()> {
        self.write(|store| now(store.erase(key)))
    }
}

/// Appends the sender's vector clock and a delay flag to each frame, and removes them on receipt.
pub(super) struct FaultyTransport<'a> {
    node: usize,
    cluster: &'a Cluster,
    trace: &'a RefCell<Trace>,
    inner: Channel,
    /// Frames with the times at which they arrive.
    delayed: VecDeque<(u64, Inbound)>,
}

impl<'a> FaultyTransport<'a> {
    pub(super) fn new(node: usize, cluster: &'a Cluster, trace: &'a RefCell<Trace>) -> Self {
        Self { node, cluster, trace, inner: cluster.channel(node), delayed: VecDeque::new() }
    }

    /// Returns the fault of a send, and the frames that arrive.
    fn inject(&self, to: usize, frame: Vec<u8>) -> (Option<Fault>, Vec<Vec<u8>>) {
        let (link, trace) = ((self.node, to), &mut *self.trace.borrow_mut());
        let kind = kind_of(&frame);
        trace.has_released[self.node] |=
            matches!(kind, Some(Kind::FrostShare | Kind::EcdsaRespond));
        if trace.plan.is_some() && trace.withheld.contains(&link) {
            return (None, Vec::new());
        }
        trace.frames.entry(link).or_default().push(frame.clone());

        let earlier = trace.earlier_frames.entry(link).or_default();
        let same_kind = earlier.iter().rposition(|old| kind.is_some() && kind_of(old) == kind);
        let mut possible = vec![Fault::Lose, Fault::Repeat, Fault::Delay, Fault::TransportError];
        if self.node == CHEATER {
            possible.push(Fault::Withhold);
            possible.extend([false, true].map(|sends_both| Fault::Equivocate { sends_both }));
            possible.extend(earlier.first().map(|_| Fault::ReplayFrames));
            possible.extend(same_kind.map(|_| Fault::ReplayMessage));
        }
        let fault = trace.choose(&possible);
        let earlier = &trace.earlier_frames[&link];
        let frames = match fault {
            None | Some(Fault::Delay | Fault::TransportError | Fault::Write { .. }) => vec![frame],
            Some(Fault::Lose) => Vec::new(),
            Some(Fault::Repeat) => [&[frame], &trace.frames[&link][..]].concat(),
            Some(Fault::Withhold) => {
                trace.withheld.insert(link);
                Vec::new()
            }
            Some(Fault::Equivocate { sends_both: false }) => vec![self.other_version(&frame)],
            Some(Fault::Equivocate { sends_both: true }) => vec![self.other_version(&frame), frame],
            Some(Fault::ReplayFrames) => [&earlier[..], &[frame]].concat(),
            Some(Fault::ReplayMessage) => {
                let message = &earlier[same_kind.unwrap()][FRAME_HEADER..];
                vec![[&frame[..FRAME_HEADER], message].concat()]
            }
        };
        (fault, frames)
    }

    /// Flips a bit in the nonce of a hello, or in the last 32 bytes of any other frame's content.
    fn other_version(&self, frame: &[u8]) -> Vec<u8> {
        let flip = |bytes: &[u8], at: usize| {
            let mut bytes = bytes.to_vec();
            bytes[at] ^= 1;
            bytes
        };
        if kind_of(frame).is_none() {
            return flip(frame, if frame[1] == HELLO { HELLO_NONCE } else { frame.len() - 16 });
        }
        let (header, envelope) = frame.split_at(FRAME_HEADER);
        let envelope = Envelope::open(&self.cluster.roster(ALL), envelope).unwrap();
        let body = flip(envelope.body(), envelope.body().len() - 16);
        let identity = &self.cluster.keys[self.node].identity;
        [header, &Envelope::seal(identity, envelope.header(), &body)].concat()
    }

    fn merge_clock(&self, mut input: Inbound) -> Inbound {
        let theirs = input.bytes.split_off(input.bytes.len() - size_of::<VectorClock>());
        for (own, theirs) in self.trace.borrow_mut().clocks[self.node].iter_mut().zip(theirs) {
            *own = theirs.max(*own);
        }
        input
    }
}

impl Transport for FaultyTransport<'_> {
    type Error = io::Error;

    fn now_ms(&self) -> u64 {
        self.inner.now_ms()
    }

    async fn send(&mut self, Outbound { to, bytes }: Outbound) -> io::Result<()> {
        let peer = ALL.iter().find(|node| to == Recipient::One(self.cluster.id(**node)));
        let (fault, frames) = self.inject(*peer.unwrap(), bytes);
        for mut bytes in frames {
            bytes.extend(self.trace.borrow().clocks[self.node]);
            bytes.push((fault == Some(Fault::Delay)).into());
            let Ok(()) = self.inner.send(Outbound { to, bytes }).await;
        }
        transport_result(fault)
    }

    async fn flush(&mut self) -> io::Result<()> {
        transport_result(self.trace.borrow_mut().choose(&[Fault::TransportError]))
    }

    async fn receive(&mut self, deadline_ms: u64) -> io::Result<Option<Inbound>> {
        loop {
            let now_ms = self.now_ms();
            if let Some((_, input)) = self.delayed.pop_front_if(|(due_ms, _)| *due_ms <= now_ms) {
                return Ok(Some(self.merge_clock(input)));
            }
            let due_ms = self.delayed.front().map_or(u64::MAX, |(due_ms, _)| *due_ms);
            let Ok(input) = self.inner.receive(deadline_ms.min(due_ms)).await;
            if let Some(mut input) = input {
                let is_stalled = input.bytes.pop() == Some(1)
                    || self.delayed.iter().any(|(_, earlier)| earlier.from == input.from);
                if !is_stalled {
                    return Ok(Some(self.merge_clock(input)));
                }
                self.delayed.push_back((self.now_ms() + 1, input));
            } else if deadline_ms < due_ms {
                return Ok(None);
            }
        }
    }
}

fn transport_result(fault: Option<Fault>) -> io::Result<()> {
    match fault {
        Some(Fault::TransportError) => Err(io::ErrorKind::BrokenPipe.into()),
        _ => Ok(()),
    }
}

fn kind_of(frame: &[u8]) -> Option<Kind> {
    let matching = Kind::ALL.iter().filter(|kind| envelope_of(frame, kind.as_str()).is_some());
    matching.copied().max_by_key(|kind| kind.as_str().len())
}
