//! Bounds on sizes and times.

use std::time::Duration;

use tokio::time::Instant;

pub(crate) const MEMBERS: u16 = 3;
pub(crate) const THRESHOLD: u16 = 2;
pub(crate) const MAX_REQUESTS: usize = 256;
pub(crate) const MAX_PREIMAGE: usize = 256 << 10;
/// Bytes buffered for one attempt in a turn.
pub(crate) const ATTEMPT_BUFFER: usize = 8 << 20;
/// The further bytes for each key of an attempt with several.
pub(crate) const ATTEMPT_BUFFER_PER_KEY: usize = 256 << 10;
/// Keys whose ceremonies share one turn.
pub(crate) const MAX_CEREMONIES: usize = 128;
/// Bytes buffered for each direction of a connection. An honest peer needs [`PROPOSAL_BUFFER`], and
/// 4.5 MiB each for its rounds and for this host's.
pub(crate) const CONNECTION_BUFFER: usize = 16 << 20;
/// Bytes in the unfinished signing requests that a host has sent to one peer.
pub(crate) const PROPOSAL_BUFFER: usize = 4 << 20;
/// The least charge for a message or a proposed item, which bounds the number of short ones.
pub(crate) const MIN_CHARGE: usize = 4096;
/// Callbacks that run at once for one peer's signing requests, and for the ceremonies of a turn.
pub(crate) const MAX_CALLBACKS: usize = 64;
/// Channels that a host keeps open to one peer, for all keys together.
pub(crate) const CHANNEL_SLOTS: u16 = 4096;
/// Rounds of one key that a host runs with one peer. With two, one end computes while the other does.
pub(crate) const MAX_ROUNDS: usize = 2;
/// The load at which a host starts no further round with a peer. It is that of two full ECDSA
/// rounds, so many keys delay a reply no more than one key does.
pub(crate) const MAX_LOAD: usize = 64;
/// Items of one peer's unfinished ECDSA rounds, for which this host holds nonces.
pub(crate) const MAX_OPEN_ITEMS: usize = 256;
/// Proposals of one signing attempt. A refresh can close a channel, and then require a catch-up.
pub(crate) const MAX_PROPOSALS: usize = 4;
/// Frames that a host sends for one key in one turn. A hostile member can provoke frames to the
/// third member. A ceremony needs about 50.
pub(crate) const MAX_FRAMES_SENT: usize = 256;
pub(crate) const MAX_HANDSHAKES: usize = 32;
/// A failed ceremony can leave permanent records.
pub(crate) const MAX_FAILED_CEREMONIES_PER_HOUR: usize = 10;
/// Refreshes of a key that need no wait, by default. Each [`SECONDS_PER_REFRESH`] allows one more.
pub(crate) const INITIAL_REFRESHES: u32 = 8;
pub(crate) const SECONDS_PER_REFRESH: u64 = 7 * 24 * 60 * 60;
/// An aborted refresh can leave a share. At 65,535 the core would also refuse a replacement.
pub(crate) const MAX_HELD_SHARES: usize = 16;
/// Attempts of one signing request with each peer.
pub(crate) const MAX_ATTEMPTS: u8 = 3;
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Anybody can cause the warning about another protocol, and an outdated member keeps dialling.
pub(crate) const PROTOCOL_WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// Not scaled, so that hosts with different time scales stay connected.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// The time limits, which keep their ratios at every scale.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts {
    pub(crate) scale: u8,
}

impl Timeouts {
    pub(crate) fn callback(self) -> Duration {
        self.seconds(10)
    }

    pub(crate) fn silence(self) -> Duration {
        self.seconds(3)
    }

    /// The time for one whole message whose bytes keep arriving. The longest then needs 0.2 Mbit/s.
    pub(crate) fn message(self) -> Duration {
        self.seconds(60)
    }

    pub(crate) fn missing_members(self) -> Duration {
        self.seconds(60)
    }

    pub(crate) fn work(self) -> Duration {
        self.seconds(5)
    }

    /// A turn covers two queued turns at every higher member, plus the work. With equal limits, a
    /// hostile member could hold member 2 until an honest turn at member 1 expires.
    pub(crate) fn turn(self, member: u16) -> Duration {
        match member {
            1 => self.seconds(50),
            2 => self.seconds(16),
            _ => self.work(),
        }
    }

    /// The time that a batch of ceremonies should take, well within the shortest turn.
    pub(crate) fn batch(self) -> Duration {
        self.seconds(2)
    }

    /// The wait for a turn: each other proposer can be ahead once.
    pub(crate) fn reservation(self, member: u16) -> Duration {
        self.turn(member).saturating_mul(2).saturating_add(self.silence())
    }

    /// The wait for an answer to a proposal.
    pub(crate) fn answer(self) -> Duration {
        self.callback().saturating_add(self.silence())
    }

    /// The wait for a peer after which a signing request also goes to the other one.
    pub(crate) fn overdue(self) -> Duration {
        self.seconds(1)
    }

    /// The lifetime of an approval that no reservation or round uses.
    pub(crate) fn approval(self) -> Duration {
        self.seconds(160)
    }

    fn seconds(self, seconds: u64) -> Duration {
        Duration::from_secs(seconds).saturating_mul(self.scale.into())
    }
}

pub(crate) fn deadline_after(duration: Duration) -> Instant {
    let now = Instant::now();
    now.checked_add(duration).unwrap_or(now)
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
