//! Streams a text file as ASCII, which is all that addresses and their labels consist of.

use std::io::{self, BufRead, Read};

use encoding_rs_io::DecodeReaderBytes;

use crate::table::TableError;

/// Stands for every other byte. It separates words, and is valid in XML names.
const PLACEHOLDER: u8 = b'_';

/// The number of bytes that are converted at once.
const CHUNK: u64 = 64 << 10;

/// Converts UTF-8, UTF-16 or a code page to ASCII with line feeds as the only line ends.
pub(super) struct AsciiReader<R> {
    source: DecodeReaderBytes<R, Vec<u8>>,
    buffer: Vec<u8>,
    position: usize,
    is_after_return: bool,
    /// The line of the next byte, from 1.
    pub(super) line: usize,
    /// The number of bytes that were converted.
    pub(super) length: u64,
    /// The number of bytes that may still be consumed. Callers reset it to bound one item.
    pub(super) budget: usize,
}

impl<R: Read> AsciiReader<R> {
    pub(super) fn new(source: R) -> Self {
        Self {
            source: DecodeReaderBytes::new(source),
            buffer: Vec::new(),
            position: 0,
            is_after_return: false,
            line: 1,
            length: 0,
            budget: usize::MAX,
        }
    }

    /// Converts the next chunk. Returns `false` at the end of the source.
    #[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
    fn refill(&mut self) -> io::Result<bool> {
        let mut raw = Vec::new();
        let mut chunk = (&mut self.source).take(CHUNK);
        chunk.read_to_end(&mut raw)?;
        self.length = self.length.saturating_add(CHUNK.saturating_sub(chunk.limit()));
        if raw.contains(&0) {
            return Err(io::Error::other(TableError::NotText));
        }

        self.position = 0;
        self.buffer.clear();
        for byte in &raw {
            self.push(*byte);
        }
        Ok(!raw.is_empty())
    }

    fn push(&mut self, byte: u8) {
        match (std::mem::replace(&mut self.is_after_return, byte == b'\r'), byte) {
            (true, b'\n') => {}
            (_, b'\r') => self.buffer.push(b'\n'),
            // DOS ends a file with 0x1a, and OFAC still does.
            (_, 0x1a) => self.buffer.push(b' '),
            (_, 0x80..) => self.buffer.push(PLACEHOLDER),
            _ => self.buffer.push(byte),
        }
    }
}

impl<R: Read> BufRead for AsciiReader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.budget == 0 {
            return Err(io::Error::other("a tag or text is too long"));
        }
        while self.position >= self.buffer.len() && self.refill()? {}
        Ok(self.buffer.get(self.position..).unwrap_or_default())
    }

    fn consume(&mut self, amount: usize) {
        let consumed = self.buffer.get(self.position..).unwrap_or_default().iter().take(amount);
        self.line = self.line.saturating_add(consumed.filter(|byte| **byte == b'\n').count());
        self.position = self.position.saturating_add(amount);
        self.budget = self.budget.saturating_sub(amount);
    }
}

impl<R: Read> Read for AsciiReader<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}

/// Converts a whole text.
#[expect(clippy::disallowed_methods, reason = "the input is already in memory")]
pub(super) fn convert(bytes: &[u8]) -> Result<String, String> {
    let mut text = String::new();
    AsciiReader::new(bytes).read_to_string(&mut text).map_err(|error| error.to_string())?;
    Ok(text)
}
