//! Cuts the plaintext of a session into messages, each behind its length.

use zeroize::Zeroizing;

use super::{MAX_MESSAGE, TunnelError};

/// Bytes of the length before every message.
pub(super) const PREFIX: usize = 4;

/// Plaintext on its way. It only grows, so all that it ever held is wiped with what it holds: at once, where `Zeroizing` goes byte by byte
/// and twice.
#[derive(Default)]
struct Plain(Vec<u8>);

impl Plain {
    /// Appends without leaving a copy behind in a smaller buffer. Memory is taken for what has come, not for the `whole` that is promised.
    fn append(&mut self, bytes: &[u8], whole: usize) {
        let needed = self.0.len().saturating_add(bytes.len());
        if self.0.capacity() < needed {
            let room = needed.saturating_mul(4).min(whole).max(needed);
            let mut larger = Vec::with_capacity(room);
            larger.extend_from_slice(&self.0);
            *self = Self(larger);
        }
        self.0.extend_from_slice(bytes);
    }
}

impl Drop for Plain {
    fn drop(&mut self) {
        self.0.fill(0);
        zeroize::optimization_barrier(self.0.as_slice());
    }
}

/// Wipes and frees a message as dropping it does, in a fraction of the time.
pub fn discard(mut message: Zeroizing<Vec<u8>>) {
    let mut plain = Plain(std::mem::take(&mut *message));
    plain.0.resize(plain.0.capacity(), 0);
}

/// A message that has not arrived in full.
#[derive(Default)]
pub(super) struct Partial {
    prefix: Vec<u8>,
    body: Plain,
}

impl Partial {
    pub(super) const fn is_empty(&self) -> bool {
        self.prefix.is_empty()
    }

    #[cfg(test)]
    pub(super) const fn capacity(&self) -> usize {
        self.body.0.capacity()
    }

    /// Takes plaintext, and adds the messages that it completes.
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

fn up_to<'a>(count: usize, rest: &mut &'a [u8]) -> &'a [u8] {
    rest.split_off(..count.min(rest.len())).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_the_same_wherever_the_bytes_are_cut() {
        let bytes = b"\0\0\0\x09nine byte\0\0\0\0\0\0\0\x01a\0\0\0\0";
        for size in 1..=bytes.len() {
            let (mut partial, mut messages) = (Partial::default(), Vec::new());
            for piece in bytes.chunks(size) {
                partial.take(piece, &mut messages).unwrap();
            }
            let messages: Vec<_> = messages.iter().map(|one| one.as_slice()).collect();
            assert_eq!(messages, [&b"nine byte"[..], b"", b"a", b""]);
            assert!(partial.is_empty());
        }
    }
}
