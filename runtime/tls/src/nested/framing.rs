//! Splits the plaintext of a tunnel between two nodes into messages.
//!
//! Each message follows its length, a big-endian `u32`. Messages can contain secrets, so every
//! buffer that held one is wiped.

use zeroize::Zeroizing;

use super::{MAX_MESSAGE, TunnelError};

/// The size of the length prefix, in bytes.
pub(super) const PREFIX: usize = 4;

/// A plaintext buffer that is wiped on drop. It only grows, so one fill of its length wipes
/// everything it ever held. `Zeroizing` would wipe twice, byte by byte.
#[derive(Default)]
struct PlaintextBuffer(Vec<u8>);

impl PlaintextBuffer {
    /// Appends without leaving a copy in a smaller buffer. Capacity grows with the received data,
    /// not with the announced size `whole`.
    fn append(&mut self, bytes: &[u8], whole: usize) {
        let needed = self.0.len().saturating_add(bytes.len());
        if self.0.capacity() < needed {
            let capacity = needed.saturating_mul(4).min(whole).max(needed);
            let mut larger = Vec::with_capacity(capacity);
            larger.extend_from_slice(&self.0);
            *self = Self(larger);
        }
        self.0.extend_from_slice(bytes);
    }
}

impl Drop for PlaintextBuffer {
    fn drop(&mut self) {
        self.0.fill(0);
        zeroize::optimization_barrier(self.0.as_slice());
    }
}

/// Wipes and frees a message, much faster than dropping it.
pub fn discard(mut message: Zeroizing<Vec<u8>>) {
    let mut plain = PlaintextBuffer(std::mem::take(&mut *message));
    // Extend the length to the capacity, so that the drop wipes the whole allocation.
    plain.0.resize(plain.0.capacity(), 0);
}

/// A message that has not arrived in full.
#[derive(Default)]
pub(super) struct PartialMessage {
    prefix: Vec<u8>,
    body: PlaintextBuffer,
}

impl PartialMessage {
    pub(super) const fn is_empty(&self) -> bool {
        self.prefix.is_empty()
    }

    #[cfg(test)]
    pub(super) const fn capacity(&self) -> usize {
        self.body.0.capacity()
    }

    /// Consumes plaintext and appends the messages that it completes.
    pub(super) fn take(
        &mut self,
        mut rest: &[u8],
        messages: &mut Vec<Zeroizing<Vec<u8>>>,
    ) -> Result<(), TunnelError> {
        while !rest.is_empty() {
            let missing = PREFIX.saturating_sub(self.prefix.len());
            self.prefix.extend_from_slice(up_to(missing, &mut rest));
            let Some(prefix) = self.prefix.first_chunk() else {
                break;
            };

            let size = usize::try_from(u32::from_be_bytes(*prefix)).unwrap_or(usize::MAX);
            if size > MAX_MESSAGE {
                return Err(TunnelError::TooLarge { what: "message", size, most: MAX_MESSAGE });
            }

            let missing = size.saturating_sub(self.body.0.len());
            self.body.append(up_to(missing, &mut rest), size);
            if self.body.0.len() == size {
                messages.push(Zeroizing::new(std::mem::take(&mut self.body.0)));
                self.prefix.clear();
            }
        }
        Ok(())
    }
}

/// Removes and returns at most `count` bytes from the front of `rest`.
fn up_to<'a>(count: usize, rest: &mut &'a [u8]) -> &'a [u8] {
    rest.split_off(..count.min(rest.len())).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn framing_is_independent_of_chunk_size() {
        let bytes = b"\0\0\0\x09nine byte\0\0\0\0\0\0\0\x01a\0\0\0\0";
        for size in 1..=bytes.len() {
            let mut partial = PartialMessage::default();
            let mut messages = Vec::new();
            for piece in bytes.chunks(size) {
                partial.take(piece, &mut messages).unwrap();
            }
            let messages: Vec<_> = messages.iter().map(|message| message.as_slice()).collect();
            assert_eq!(messages, [&b"nine byte"[..], b"", b"a", b""]);
            assert!(partial.is_empty());
        }
    }
}
