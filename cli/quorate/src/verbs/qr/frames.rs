//! Splits a file into Uniform Resource frames (BCR-2020-005), and reassembles it from them.

use std::{
    collections::BTreeSet,
    io::{BufRead, Read as _},
};

use minicbor::{Decoder, bytes::ByteSlice};

use crate::{fail::Fail, output::printable};

/// The maximum size of a file, in bytes.
pub(super) const MAX_FILE: usize = 512 << 10;
/// The maximum size of a message: a file and the head of its CBOR byte string.
const MAX_MESSAGE: usize = MAX_FILE + 5;
/// The maximum number of fragments of a message.
const MAX_FRAGMENTS: usize = 4096;
/// The maximum number of different frames in a scan, which bounds the decoder's memory.
const MAX_FRAMES: usize = 2 * MAX_FRAGMENTS;
/// The maximum length of a line, in bytes. A QR code holds at most 4296 alphanumeric characters.
const MAX_LINE: u64 = 8192;
/// The maximum number of lines in a scan, including repeats and blank lines.
const MAX_LINES: usize = 100_000;

/// The type of a Uniform Resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResourceType {
    State,
    Statement,
}

impl ResourceType {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::State => "x-quorate-state",
            Self::Statement => "x-quorate-statement",
        }
    }
}

/// The frames to generate for a message of several fragments.
#[derive(Clone, Copy, Debug)]
pub(super) enum Redundancy {
    /// One frame per fragment.
    None,
    /// As many fountain-coded frames in addition, which replace frames that a camera missed.
    Double,
}

/// Encodes a file as frames, in upper case for the alphanumeric mode of QR codes.
pub(super) fn encode(
    resource_type: ResourceType,
    file: &[u8],
    fragment: u16,
    redundancy: Redundancy,
) -> Result<Vec<String>, Fail> {
    let failed = |e| Fail::failed(format_args!("failed to encode the frames: {e}"));
    let message = minicbor::to_vec(<&ByteSlice>::from(file)).map_err(Fail::failed)?;
    let name = resource_type.as_str();
    if message.len() <= usize::from(fragment) {
        let frame = ur::try_encode(&message, &ur::Type::Custom(name)).map_err(failed)?;
        return Ok(vec![frame.to_ascii_uppercase()]);
    }
    let mut encoder = ur::Encoder::new(&message, fragment.into(), name).map_err(failed)?;
    let fragments = encoder.fragment_count();
    if fragments > MAX_FRAGMENTS {
        return Err(Fail::invalid(format_args!(
            "the file needs {fragments} fragments of {fragment} bytes; the limit is {MAX_FRAGMENTS}"
        ))
        .hint("use a larger --fragment, or carry the file on removable media"));
    }
    let count = match redundancy {
        Redundancy::None => fragments,
        Redundancy::Double => fragments.saturating_mul(2),
    };
    (0..count).map(|_| Ok(encoder.next_part().map_err(failed)?.to_ascii_uppercase())).collect()
}

/// The reason that a scan is refused.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum FrameError {
    #[error("the line is longer than {MAX_LINE} bytes")]
    LongLine,
    #[error("the input has more than {MAX_LINES} lines")]
    TooManyLines,
    #[error("the input has more than {MAX_FRAMES} different frames")]
    TooManyFrames,
    #[error("not a Uniform Resource; a frame begins with `UR:`")]
    NotAFrame,
    #[error("unsupported type `{0}`; expected x-quorate-state or x-quorate-statement")]
    UnsupportedType(String),
    #[error("damaged frame ({0})")]
    Damaged(String),
    #[error("damaged message ({0})")]
    DamagedMessage(String),
    #[error("the message has more than {MAX_FRAGMENTS} fragments or {MAX_FILE} bytes")]
    TooLarge,
    #[error("the frame has another type than the frame on line {0}")]
    MixedTypes(usize),
    #[error("the frame belongs to another message than the frame on line {0}")]
    MixedMessages(usize),
}

/// The fields that all frames of a multi-part message share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct MessageHeader {
    fragments: usize,
    length: usize,
    checksum: usize,
    fragment_length: usize,
}

impl MessageHeader {
    /// Parses the body of a multi-part frame, and also returns the frame's sequence number.
    fn parse(body: &[u8]) -> Option<(Self, usize)> {
        let mut decoder = Decoder::new(body);
        if decoder.array().ok()? != Some(5) {
            return None;
        }
        let mut number = || usize::try_from(decoder.u32().ok()?).ok();
        let [sequence, fragments, length, checksum] = [number()?, number()?, number()?, number()?];
        let fragment_length = last_bytes(decoder)?.len();
        Some((Self { fragments, length, checksum, fragment_length }, sequence))
    }

    /// Checks the sizes, from which the decoder allocates.
    fn check(self) -> Result<(), FrameError> {
        if self.fragments > MAX_FRAGMENTS || self.length > MAX_MESSAGE {
            return Err(FrameError::TooLarge);
        }
        if self.length == 0
            || self.fragment_length == 0
            || self.length.div_ceil(self.fragment_length) != self.fragments
        {
            return Err(FrameError::Damaged("inconsistent lengths".to_owned()));
        }
        Ok(())
    }
}

/// A file that was reassembled from frames.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Resource {
    pub(super) resource_type: ResourceType,
    pub(super) file: Vec<u8>,
}

/// The first frame of a scan, with which all others must agree.
#[derive(Clone, Copy)]
struct FirstFrame {
    line: usize,
    resource_type: ResourceType,
    header: MessageHeader,
}

/// Collects the frames of one message.
#[derive(Default)]
struct Assembler {
    decoder: ur::Decoder,
    first: Option<FirstFrame>,
    sequences: BTreeSet<usize>,
}

impl Assembler {
    /// Processes one line of a scanner's output, and returns the file once it is complete.
    fn receive(&mut self, number: usize, line: &[u8]) -> Result<Option<Resource>, FrameError> {
        let line = String::from_utf8_lossy(line).to_ascii_lowercase();
        let line = line.trim_start_matches('\u{feff}').trim();
        if line.is_empty() {
            return Ok(None);
        }

        let frame = line.strip_prefix("qr-code:").unwrap_or(line);
        let path = frame.strip_prefix("ur:").and_then(|path| path.split_once('/'));
        let (name, _) = path.ok_or(FrameError::NotAFrame)?;
        let resource_type = [ResourceType::State, ResourceType::Statement]
            .into_iter()
            .find(|known| known.as_str() == name)
            .ok_or_else(|| FrameError::UnsupportedType(printable(name)))?;

        let damaged = |error: ur::ur::Error| FrameError::Damaged(error.to_string());
        let (kind, body) = ur::decode(frame).map_err(damaged)?;
        let part = match kind {
            ur::ur::Kind::SinglePart => None,
            ur::ur::Kind::MultiPart => Some(
                MessageHeader::parse(&body)
                    .ok_or_else(|| FrameError::Damaged("malformed header".to_owned()))?,
            ),
        };

        if let Some(first) = self.first {
            if resource_type != first.resource_type {
                return Err(FrameError::MixedTypes(first.line));
            }
            if part.is_none_or(|(header, _)| header != first.header) {
                return Err(FrameError::MixedMessages(first.line));
            }
        }

        let Some((header, sequence)) = part else {
            return unwrap_message(resource_type, &body).map(Some);
        };
        header.check()?;
        self.first.get_or_insert(FirstFrame { line: number, resource_type, header });

        if !self.sequences.insert(sequence) {
            return Ok(None);
        }
        if self.sequences.len() > MAX_FRAMES {
            return Err(FrameError::TooManyFrames);
        }

        self.decoder.receive(frame).map_err(damaged)?;
        let message = self.decoder.message();
        let message = message.map_err(|e| FrameError::DamagedMessage(e.to_string()))?;
        message.map(|message| unwrap_message(resource_type, &message)).transpose()
    }

    /// Returns the number of known fragments and of all fragments, after the first frame.
    fn progress(&self) -> Option<(usize, usize)> {
        Some((self.decoder.resolved_fragment_count()?, self.decoder.fragment_count()))
    }
}

/// Decodes a CBOR byte string, if that is all that remains.
fn last_bytes(mut decoder: Decoder<'_>) -> Option<&[u8]> {
    let bytes = decoder.bytes().ok()?;
    (decoder.position() == decoder.input().len()).then_some(bytes)
}

fn unwrap_message(resource_type: ResourceType, message: &[u8]) -> Result<Resource, FrameError> {
    let file = last_bytes(Decoder::new(message))
        .ok_or_else(|| FrameError::DamagedMessage("not one CBOR byte string".to_owned()))?;
    Ok(Resource { resource_type, file: file.to_vec() })
}

/// Reads lines until a file is complete, and no further. `report` receives the number of known
/// fragments and of all fragments.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
pub(super) fn read(
    mut input: impl BufRead,
    mut report: impl FnMut(usize, usize),
) -> Result<Resource, Fail> {
    let refuse = |number: usize, error: FrameError| {
        Fail::invalid(format_args!("line {number}: {error}")).hint(
            "nothing was written; scan again, with only the codes of one `quorate request qr show`",
        )
    };

    let mut assembler = Assembler::default();
    let mut line = Vec::new();
    for number in 1..=MAX_LINES.saturating_add(1) {
        line.clear();
        let mut limited = (&mut input).take(MAX_LINE.saturating_add(1));
        let length = limited
            .read_until(b'\n', &mut line)
            .map_err(|e| Fail::failed(format_args!("failed to read line {number}: {e}")))?;
        if length == 0 {
            break;
        }
        if limited.limit() == 0 {
            return Err(refuse(number, FrameError::LongLine));
        }
        if number > MAX_LINES {
            return Err(refuse(number, FrameError::TooManyLines));
        }

        if let Some(resource) = assembler.receive(number, &line).map_err(|e| refuse(number, e))? {
            return Ok(resource);
        }
        if let Some((known, total)) = assembler.progress() {
            report(known, total);
        }
    }

    let message = match assembler.first.zip(assembler.progress()) {
        Some((FirstFrame { line, .. }, (known, total))) => format!(
            "the message that begins on line {line} is incomplete: {known} of {total} fragments"
        ),
        None => "the input has no frames".to_owned(),
    };
    Err(Fail::invalid(message).hint("nothing was written; scan again until all codes are read"))
}

#[cfg(test)]
mod tests {
    use ur::bytewords::{self, Style};

    use super::{ResourceType::*, *};

    fn file(length: usize) -> Vec<u8> {
        (0..=250).cycle().take(length).collect()
    }

    fn frames(resource_type: ResourceType, length: usize) -> Vec<String> {
        encode(resource_type, &file(length), 200, Redundancy::None).expect("frames")
    }

    fn scan(text: &str) -> Result<Resource, Fail> {
        read(text.as_bytes(), |_, _| ())
    }

    #[track_caller]
    fn assert_refused(lines: &[&str], expected: &str) {
        let message = scan(&lines.join("\n")).expect_err("a refusal").message;
        assert!(message.contains(expected), "{message}");
    }

    /// Builds a frame with a valid checksum from a sequence number, fragment count, message length
    /// and message checksum.
    fn part(fields: [u32; 4], data: &[u8]) -> String {
        let mut body = vec![0x85];
        for field in fields {
            body.push(0x1a);
            body.extend(field.to_be_bytes());
        }
        body.extend(minicbor::to_vec(<&ByteSlice>::from(data)).expect("CBOR"));
        let words = bytewords::encode(&body, Style::Minimal);
        format!("ur:x-quorate-state/{}-{}/{words}", fields[0], fields[1])
    }

    #[test]
    fn files_of_every_length_class_round_trip() {
        for length in [0, 23, 24, 198, 199, 255, 256, 65_535, 65_536, MAX_FILE] {
            let frames = frames(State, length);
            assert_eq!(frames.len() == 1, length <= 198);
            let expected = Resource { resource_type: State, file: file(length) };
            assert_eq!(scan(&frames.join("\n")), Ok(expected));
        }
    }

    #[test]
    fn scanner_output_is_accepted_in_any_order_and_reading_stops_at_the_end() {
        let [a, b, c] = &frames(Statement, 500)[..] else { panic!("three frames") };
        let lower = a.to_lowercase();
        let text = format!("\u{feff}{c}\r\n\r\nQR-Code:{c}\n  {lower} \n{a}\n{b}\nnot read");
        assert_eq!(scan(&text).expect("a file").file, file(500));
    }

    #[test]
    fn fountain_frames_replace_a_missed_frame() {
        let mut frames = encode(State, &file(4000), 200, Redundancy::Double).expect("frames");
        frames.remove(3);
        assert_eq!(scan(&frames.join("\n")).expect("a file").file, file(4000));
    }

    #[test]
    fn damaged_mixed_and_incomplete_frames_are_refused() {
        let (one, other) = (frames(State, 500), frames(State, 501));
        let (head, words) = one[1].rsplit_once('/').expect("a body");
        let flipped = format!("{head}/AE{}", words.split_at(2).1);
        assert_refused(&[&one[0], &flipped], "line 2: damaged frame (bytewords: invalid checksum)");
        assert_refused(&[one[0].split_at(60).0], "line 1: damaged frame");
        assert_refused(&[&one[0].replace("/1-3/", "/2-3/")], "line 1: damaged frame");
        assert_refused(&["ur:x-quorate-state/äö"], "line 1: damaged frame");
        let mixed = "line 3: the frame belongs to another message than the frame on line 2";
        assert_refused(&["", &one[0], &other[1]], mixed);
        assert_refused(&["", &one[0], &frames(State, 10)[0]], mixed);
        assert_refused(
            &[&one[0], &frames(Statement, 500)[1]],
            "line 2: the frame has another type",
        );
        assert_refused(&["ur:crypto-psbt/aeae"], "line 1: unsupported type `crypto-psbt`");
        assert_refused(&["hello"], "line 1: not a Uniform Resource");
        assert_refused(&[&one[0], &one[2], &one[0]], "line 1 is incomplete: 2 of 3 fragments");
        assert_refused(&["", " "], "no frames");
    }

    #[test]
    fn inconsistent_headers_and_messages_are_refused() {
        for (fields, length, expected) in [
            ([u32::MAX, u32::MAX - 1, 10, 0], 10, "more than 4096 fragments"),
            ([1, 4097, 4097, 0], 1, "more than 4096 fragments"),
            ([1, 600, 600_000, 0], 1000, "524288 bytes"),
            ([1, 1, 11, 0], 10, "inconsistent lengths"),
            ([1, 3, 10, 0], 10, "inconsistent lengths"),
            ([1, 1, 0, 0], 10, "inconsistent lengths"),
            ([1, 1, 10, 0], 0, "inconsistent lengths"),
            ([0, 1, 10, 0], 10, "invalid indices"),
            ([1, 0, 10, 0], 10, "invalid indices"),
            ([u32::MAX, 1, 10, 0], 10, "damaged message (fountain: invalid checksum)"),
        ] {
            assert_refused(&[&part(fields, &file(length))], expected);
        }
        let shorter = part([2, 2, 20, 0], &file(9));
        assert_refused(&[&part([1, 2, 20, 0], &file(10)), &shorter], "another message");
        for body in [&[][..], &[0x01], &[0x42, 0], &[0x41, 0, 0], &[0x5f, 0xff], &[0x59, 0]] {
            let words = bytewords::encode(body, Style::Minimal);
            assert_refused(&[&format!("ur:x-quorate-state/{words}")], "not one CBOR byte string");
            assert_refused(&[&format!("ur:x-quorate-state/1-2/{words}")], "malformed header");
        }
    }

    #[test]
    fn sizes_are_bounded() {
        assert_refused(&[&"A".repeat(9000)], "line 1: the line is longer than 8192 bytes");
        assert_refused(&[&"\n".repeat(MAX_LINES + 1)], "line 100001: the input has more than");
        let refused = encode(State, &file(50_000), 10, Redundancy::None).expect_err("too many");
        assert!(refused.message.contains("the limit is 4096"), "{refused}");
    }
}
