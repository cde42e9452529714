//! Draws frames as QR codes, on a terminal or as SVG images.
#![expect(clippy::arithmetic_side_effects, reason = "a QR code has at most 177 modules a side")]

use std::{
    io::{self, BufRead as _, Write as _},
    process::{Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    time::Duration,
};

use qrcode::{Color, EcLevel, QrCode, QrResult, Version, bits::Bits, render::svg};

use crate::{fail::Fail, terminal};

/// The width of the light border that scanners need, in modules.
const QUIET_ZONE: usize = 4;
/// The time for which an animation shows each frame.
const FRAME_TIME: Duration = Duration::from_millis(200);
/// The lowest level gives the largest modules, and frames have their own checksum.
const ERROR_CORRECTION: EcLevel = EcLevel::L;
/// Black on white from the 256-colour palette, which terminal themes do not change.
const BLACK_ON_WHITE: &str = "\x1b[38;5;16;48;5;231m";

/// The size of a terminal, or of a QR code and its caption, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ScreenSize {
    pub(super) columns: usize,
    pub(super) rows: usize,
}

impl ScreenSize {
    /// Returns the size of the terminal on standard input, or 80 by 24 if it is unknown.
    pub(super) fn of_terminal() -> Self {
        let query = || {
            let output = Command::new("stty").arg("size").stdin(Stdio::inherit()).output().ok()?;
            let text = String::from_utf8(output.stdout).ok()?;
            let (rows, columns) = text.trim().split_once(' ')?;
            Some(Self { columns: columns.parse().ok()?, rows: rows.parse().ok()? })
        };
        query().filter(|size| size.rows > 0).unwrap_or(Self { columns: 80, rows: 24 })
    }

    pub(super) const fn contains(self, other: Self) -> bool {
        self.columns >= other.columns && self.rows >= other.rows
    }
}

/// Frames that are drawn as QR codes of one size, so that a camera need not refocus.
#[derive(Debug)]
pub(super) struct QrSequence {
    frames: Vec<String>,
    version: Version,
}

impl QrSequence {
    pub(super) fn new(frames: Vec<String>) -> Result<Self, Fail> {
        let longest = frames.iter().max_by_key(|frame| frame.len()).map_or("", String::as_str);
        let version = (1..=40).map(Version::Normal).find(|version| bits(longest, *version).is_ok());
        let version = version.ok_or_else(|| {
            Fail::invalid("a frame is too long for a QR code").hint("use a smaller --fragment")
        })?;
        Ok(Self { frames, version })
    }

    /// Returns the terminal size that [`Self::animate`] needs.
    pub(super) fn size(&self) -> ScreenSize {
        let columns = usize::from(self.version.width().unsigned_abs()) + 2 * QUIET_ZONE;
        ScreenSize { columns, rows: columns.div_ceil(2) + 1 }
    }

    fn codes(&self) -> impl Iterator<Item = Result<QrCode, Fail>> {
        self.frames.iter().map(|frame| {
            bits(frame, self.version)
                .and_then(|bits| QrCode::with_bits(bits, ERROR_CORRECTION))
                .map_err(|e| Fail::failed(format_args!("failed to draw a QR code: {e}")))
        })
    }

    /// Renders one SVG image per frame.
    pub(super) fn images(&self) -> impl Iterator<Item = Result<String, Fail>> {
        self.codes().map(|code| Ok(code?.render::<svg::Color<'_>>().build()))
    }

    /// Shows the codes in a loop until the user presses Enter.
    pub(super) fn animate(&self) -> Result<(), Fail> {
        let failed = |e| Fail::failed(format_args!("failed to write to the terminal: {e}"));
        let mut screen = terminal::screen().map_err(failed)?;
        let (sender, entered) = mpsc::channel();
        std::thread::spawn(move || sender.send(io::stdin().lock().skip_until(b'\n').is_ok()));
        screen.write_all(b"\x1b[2J").map_err(failed)?;

        let total = self.frames.len();
        loop {
            for (code, number) in self.codes().zip(1..=total) {
                let picture = draw(&code?);
                let page = format!("\x1b[H{picture}Frame {number} of {total}; Enter stops\x1b[K");
                screen.write_all(page.as_bytes()).map_err(failed)?;
                if entered.recv_timeout(FRAME_TIME) != Err(RecvTimeoutError::Timeout) {
                    return screen.write_all(b"\x1b[2J\x1b[H").map_err(failed);
                }
            }
        }
    }
}

fn bits(frame: &str, version: Version) -> QrResult<Bits> {
    let mut bits = Bits::new(version);
    bits.push_alphanumeric_data(frame.as_bytes())?;
    bits.push_terminator(ERROR_CORRECTION)?;
    Ok(bits)
}

/// Draws a code and its quiet zone, with two modules per character.
fn draw(code: &QrCode) -> String {
    let colors = code.to_colors();
    let rows: Vec<&[Color]> = colors.chunks(code.width()).collect();
    let is_dark = |x: usize, y: usize| {
        let row = y.checked_sub(QUIET_ZONE).and_then(|y| rows.get(y));
        row.and_then(|row| row.get(x.checked_sub(QUIET_ZONE)?)) == Some(&Color::Dark)
    };

    let side = code.width() + 2 * QUIET_ZONE;
    let mut picture = String::new();
    for y in (0..side).step_by(2) {
        picture.push_str(BLACK_ON_WHITE);
        picture.extend((0..side).map(|x| match (is_dark(x, y), is_dark(x, y + 1)) {
            (true, true) => '█',
            (true, false) => '▀',
            (false, true) => '▄',
            (false, false) => ' ',
        }));
        picture.push_str("\x1b[0m\n");
    }
    picture
}
