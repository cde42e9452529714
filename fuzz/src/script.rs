//! The fuzzer's bytes as a sequence of decisions.

/// Fuzzer input, consumed one decision at a time. Once it is exhausted, every decision is zero.
#[derive(Debug)]
pub struct Script<'a>(&'a [u8]);

impl<'a> Script<'a> {
    /// A script of these bytes.
    #[must_use]
    pub const fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// The next decision, or `None` at the end.
    pub fn try_byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    /// The next decision.
    pub fn byte(&mut self) -> u8 {
        self.try_byte().unwrap_or_default()
    }

    /// One of `count` choices; zero if there is none.
    pub fn below(&mut self, count: usize) -> usize {
        usize::from(self.byte()).checked_rem(count).unwrap_or_default()
    }

    /// Reads a length byte and that many bytes, or all that remain.
    pub fn bytes(&mut self) -> &'a [u8] {
        let count = usize::from(self.byte()).min(self.0.len());
        let (taken, rest) = self.0.split_at(count);
        self.0 = rest;
        taken
    }

    /// One of up to 65,536 positions; zero if there is none.
    pub fn position(&mut self, count: usize) -> usize {
        let at = usize::from(u16::from_be_bytes([self.byte(), self.byte()]));
        at.checked_rem(count).unwrap_or_default()
    }

    /// Spends the rest of the script on replacing short ranges of a text.
    #[must_use]
    pub fn edit(&mut self, text: &[u8]) -> Vec<u8> {
        let mut text = text.to_vec();
        while let Some(lengths) = self.try_byte() {
            let start = self.position(text.len() + 1);
            let end = text.len().min(start + usize::from(lengths >> 4));
            text.splice(start..end, (0..lengths & 0xF).map_while(|_| self.try_byte()));
        }
        text
    }

    /// Mutates one byte, the end or all of `bytes`, as the script decides.
    pub fn change(&mut self, bytes: &mut Vec<u8>) {
        match self.byte() % 5 {
            0 | 1 => {
                let at = self.position(bytes.len());
                let mask = self.byte().max(1);
                if let Some(byte) = bytes.get_mut(at) {
                    *byte ^= mask;
                }
            }
            2 => bytes.truncate(bytes.len().saturating_sub(usize::from(self.byte()).max(1))),
            3 => bytes.extend_from_slice(self.bytes()),
            _ => *bytes = self.bytes().to_vec(),
        }
    }
}
