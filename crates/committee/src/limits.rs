//! Bounds on sizes and times.

use std::time::Duration;

use tokio::time::Instant;

pub(crate) const MEMBERS: u16 = 3;
pub(crate) const THRESHOLD: u16 = 2;
pub(crate) const MAX_REQUESTS: usize = 256;
pub(crate) const MAX_PREIMAGE: usize = 256 << 10;
/// Bytes buffered for one attempt, and for each direction of a connection.
pub(crate) const MAX_BUFFERED: usize = 8 << 20;
/// Frames that a host sends in one turn. A hostile member can provoke frames to the third member,
/// which must not fill that connection. A ceremony needs about 50.
pub(crate) const MAX_FRAMES_SENT: usize = 256;
pub(crate) const MAX_HANDSHAKES: usize = 32;
pub(crate) const MAX_CEREMONIES_PER_HOUR: usize = 10;
/// Refreshes of a key that need no wait. Each [`SECONDS_PER_REFRESH`] allows one more.
pub(crate) const INITIAL_REFRESHES: u64 = 8;
pub(crate) const SECONDS_PER_REFRESH: u64 = 7 * 24 * 60 * 60;
/// A proposer is suspended for this multiple of the time by which it exceeds [`Timeouts::start`].
pub(crate) const SUSPENSION_FACTOR: u32 = 10;
/// An aborted refresh can leave a share. At 65,535 the core would also refuse a replacement.
pub(crate) const MAX_HELD_SHARES: usize = 16;
/// Attempts of one signing request with each peer.
pub(crate) const MAX_ATTEMPTS: u8 = 3;
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_millis(200);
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

    /// The wait for a turn: each other proposer can be ahead once.
    pub(crate) fn reservation(self, member: u16) -> Duration {
        self.turn(member).saturating_mul(2).saturating_add(self.silence())
    }

    /// The longest time that an honest signing attempt holds `member`'s turn before `Start`.
    ///
    /// A lower proposer already has its own turn. A higher one can wait for the end of a cancelled
    /// operation, and then for a whole turn of the third member.
    pub(crate) fn start(self, proposer: u16, member: u16) -> Duration {
        if proposer < member {
            return self.silence();
        }
        self.work().saturating_add(self.turn(proposer)).saturating_add(self.silence())
    }

    /// The lifetime of an approval that is not followed by a reservation.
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
