//! Validation of free text shown to approvers: one line, in any script that renders unambiguously.
//!
//! An approver reads a request's note among lines that say where funds go, in an unknown terminal
//! or editor. [`check_line`] therefore accepts only text that looks the same everywhere and does
//! not affect the text around it:
//!
//! | | |
//! |---|---|
//! | accepted | letters, digits, punctuation, symbols and emoji of all left-to-right scripts; the space U+0020 |
//! | rejected | text not in Normalization Form C; control and format characters, including emoji joiners; other invisible characters; other spaces; private-use and unassigned characters |
//! | rejected | right-to-left scripts: next to digits and other letters they reorder the line, and programs differ in how |
//! | rejected | combining marks that have no base letter, strike it through, enclose it, or stack too high |
//!
//! The variation selector U+FE0F is accepted directly after an emoji: keyboards insert it, and it
//! only selects the colour presentation.
//!
//! The set of assigned characters depends on the Unicode version of the built-in tables. Builds
//! with older tables reject newer characters, so no text has two interpretations.

pub mod appearance;
pub mod label;
#[cfg(not(quorate_node_only))]
pub mod skeleton;
pub(crate) mod suggestion;

use core::fmt;

use unicode_normalization::char::canonical_combining_class;
use unicode_normalization::{UnicodeNormalization as _, is_nfc};
use unicode_properties::{GeneralCategory, UnicodeEmoji as _, UnicodeGeneralCategory as _};

pub(crate) use self::label::{MAX_LABEL_CHARS, check_label};

/// The maximum number of consecutive non-spacing marks, following UTS 39, section 5.4.
const MAX_MARKS: usize = 4;
/// The maximum number of marks stacked above or below a letter, where they approach other lines.
const MAX_STACKED: usize = 2;
/// The lowest combining class of marks that are placed around a letter instead of being part of it.
const MIN_STACKING_CLASS: u8 = 200;
/// The combining class of marks that are drawn over a letter.
const OVERLAY: u8 = 1;
/// Selects the colour presentation of the preceding emoji.
const EMOJI_STYLE: char = '\u{fe0f}';

/// Error for a text that is not safe to display as a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LineError {
    /// A character is not allowed.
    #[error("character {position} is U+{:04X}, {flaw}", u32::from(*.character))]
    Character {
        /// The character's position, counted from 1.
        position: usize,
        /// The character.
        character: char,
        /// The reason why it is not allowed.
        flaw: Flaw,
    },
    /// The text has a leading or trailing space, which would be invisible.
    #[error("it begins or ends with a space")]
    Edge,
    /// The text is not in NFC, so it looks the same as a text with different bytes; see
    /// [`composed`].
    #[error("it is not in Unicode's composed form (NFC)")]
    NotComposed,
}

/// The reason why a character is not allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Flaw {
    /// It is invisible, or changes how other characters are displayed.
    Hidden,
    /// It is a combining mark without a base letter, one that covers the letter, or one of too
    /// many.
    Mark,
    /// It is written from right to left.
    RightToLeft,
    /// It is a space other than U+0020.
    Space,
    /// It is unassigned or for private use.
    Unknown,
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hidden => "which is invisible or changes how other characters are displayed",
            Self::Mark => "a combining mark that has no base letter, covers it, or is one of too many",
            Self::RightToLeft => {
                "of a script that is written from right to left, which changes the order in which the line is read"
            }
            Self::Space => "a space that is not the ordinary one",
            Self::Unknown => "which does not look the same everywhere",
        })
    }
}

/// Converts a text to Normalization Form C, which composes letters with their accents.
#[must_use]
pub fn composed(text: &str) -> String {
    text.nfc().collect()
}

/// Checks that a text is safe to display as one line. It may be empty.
///
/// # Errors
/// [`LineError`] for the first character that is not allowed.
pub fn check_line(text: &str) -> Result<(), LineError> {
    check(text, LineKind::Note)
}

/// The use of a line, which decides about right-to-left scripts and variation selectors.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LineKind {
    Label,
    Note,
}

fn check(text: &str, kind: LineKind) -> Result<(), LineError> {
    let mut before = CharContext::default();
    for (position, character) in (1..).zip(text.chars()) {
        before = before.then(character, kind).map_err(|flaw| LineError::Character {
            position,
            character,
            flaw,
        })?;
    }

    if text.starts_with(' ') || text.ends_with(' ') {
        Err(LineError::Edge)
    } else if is_nfc(text) {
        Ok(())
    } else {
        Err(LineError::NotComposed)
    }
}

/// The context of preceding characters in which the next one is checked.
#[derive(Clone, Copy, Debug, Default)]
struct CharContext {
    is_letter: bool,
    is_emoji: bool,
    /// The number of consecutive non-spacing marks.
    marks: usize,
    /// The number of those marks that stack around the letter.
    stacked: usize,
}

impl CharContext {
    /// Checks the next character, and returns the context for the one after it.
    fn then(self, c: char, kind: LineKind) -> Result<Self, Flaw> {
        use GeneralCategory as Is;

        if kind == LineKind::Note && self.is_emoji && c == EMOJI_STYLE {
            return Ok(Self::default());
        }
        if is_hidden(c) || is_blank(c) {
            return Err(Flaw::Hidden);
        }
        if kind == LineKind::Note && is_right_to_left(c) {
            return Err(Flaw::RightToLeft);
        }

        match c.general_category() {
            Is::Control | Is::Format | Is::LineSeparator | Is::ParagraphSeparator => {
                Err(Flaw::Hidden)
            }
            Is::PrivateUse | Is::Surrogate | Is::Unassigned => Err(Flaw::Unknown),
            Is::SpaceSeparator if c != ' ' => Err(Flaw::Space),
            Is::EnclosingMark => Err(Flaw::Mark),
            Is::NonspacingMark => self.with_mark(canonical_combining_class(c)),
            Is::SpacingMark if !self.is_letter => Err(Flaw::Mark),
            Is::SpacingMark
            | Is::UppercaseLetter
            | Is::LowercaseLetter
            | Is::TitlecaseLetter
            | Is::ModifierLetter
            | Is::OtherLetter => Ok(Self { is_letter: true, ..Self::default() }),
            _ => Ok(Self { is_emoji: !c.is_ascii() && c.is_emoji_char(), ..Self::default() }),
        }
    }

    /// Adds a non-spacing mark.
    fn with_mark(self, class: u8) -> Result<Self, Flaw> {
        let stacked = self.stacked.saturating_add(usize::from(class >= MIN_STACKING_CLASS));
        let marks = self.marks.saturating_add(1);
        if !self.is_letter || class == OVERLAY || stacked > MAX_STACKED || marks > MAX_MARKS {
            return Err(Flaw::Mark);
        }
        Ok(Self { marks, stacked, ..self })
    }
}

/// Returns whether a character could disguise a text from its signer: invisible characters,
/// direction controls, and C1 controls, which terminals interpret.
pub(crate) const fn is_hidden(c: char) -> bool {
    matches!(c,
        '\u{0080}'..='\u{009f}' | '\u{00ad}' | '\u{034f}' | '\u{061c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
        | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{3164}'
        | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}')
}

/// Returns whether a character is classed as a letter or symbol but renders as blank or as a
/// replacement glyph.
const fn is_blank(c: char) -> bool {
    matches!(
        c,
        '\u{2800}'
            | '\u{fffc}'
            | '\u{fffd}'
            | '\u{13441}'
            | '\u{13442}'
            | '\u{16fe4}'
            | '\u{1d159}'
    )
}

/// Returns whether a character is in a block that defaults to a right-to-left class
/// (DerivedBidiClass.txt). No letter in these blocks is an exception.
const fn is_right_to_left(c: char) -> bool {
    matches!(c,
        '\u{0590}'..='\u{08ff}' | '\u{fb1d}'..='\u{fdff}' | '\u{fe70}'..='\u{fefe}' | '\u{10800}'..='\u{10fff}'
        | '\u{1e800}'..='\u{1efff}')
}

/// Sanitises document text for a message: truncates it to 80 characters and escapes everything but
/// printable ASCII.
pub(crate) fn shown(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars().take(80) {
        if matches!(c, ' '..='~') {
            out.push(c);
        } else {
            out.extend(c.escape_unicode());
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_in_many_scripts_are_accepted() {
        for text in [
            "",
            "invoice 7: 12,50 = ok; {x} ~",
            "Miete für März, Prüfung läuft",
            "Đã thanh toán tiền thuê nhà tháng tư",
            "Оплата счёта № 104 — срочно",
            "Πληρωμή τιμολογίου",
            "四月の家賃、請求書１０４番",
            "사월 임대료",
            "अप्रैल का किराया, क़ीमत चुकाएँ",
            "ค่าเช่าเดือนเมษายน ที่นี่",
            "ཀྲུང་གོ",
            "€ 100 → Zürich ✅ 🚀 ⚠\u{fe0f} ❤\u{fe0f} 🇩🇪 👍🏽",
            // Letters that have no composed form with their marks.
            "x\u{304} ɔ\u{303}\u{301}",
        ] {
            assert_eq!(check_line(text), Ok(()), "{text}");
        }
    }

    #[test]
    fn a104_deceptive_characters_are_refused_with_their_position() {
        use Flaw::{Hidden, Mark, RightToLeft, Space, Unknown};
        for (text, position, flaw) in [
            ("ab\ncd", 3, Hidden),
            ("a\tb", 2, Hidden),
            ("a\u{7f}", 2, Hidden),
            ("a\u{9b}31m", 2, Hidden),
            ("é\u{2028}x", 2, Hidden),
            ("pay\u{202e}001", 4, Hidden),
            ("a\u{200b}b", 2, Hidden),
            ("a\u{ad}b", 2, Hidden),
            ("👩\u{200d}💻", 2, Hidden),
            ("1\u{fe0f}", 2, Hidden),
            ("a\u{fe0f}", 2, Hidden),
            ("❤\u{fe0f}\u{fe0f}", 3, Hidden),
            ("a\u{2800}b", 2, Hidden),
            ("a\u{3164}b", 2, Hidden),
            ("a\u{e0041}", 2, Hidden),
            ("a\u{a0}b", 2, Space),
            ("四\u{3000}月", 2, Space),
            ("a שלום", 3, RightToLeft),
            ("مرحبا", 1, RightToLeft),
            ("a\u{1e900}", 2, RightToLeft),
            ("a\u{e000}", 2, Unknown),
            ("a\u{378}", 2, Unknown),
            ("\u{10ffff}", 1, Unknown),
            ("\u{301}a", 1, Mark),
            ("a \u{301}", 3, Mark),
            ("1\u{338}00", 2, Mark),
            ("a\u{336}b", 2, Mark),
            ("1\u{20e3}", 2, Mark),
            ("x\u{304}\u{302}\u{30c}", 4, Mark),
            ("x\u{323}\u{324}\u{325}", 4, Mark),
        ] {
            let found = check_line(text);
            let Err(LineError::Character { position: at, flaw: why, character }) = found else {
                panic!("{text:?}: {found:?}");
            };
            assert_eq!((at, why), (position, flaw), "{text:?}");
            assert_eq!(text.chars().nth(at - 1), Some(character));
        }
        for text in [" a", "a ", " "] {
            assert_eq!(check_line(text), Err(LineError::Edge), "{text:?}");
        }
        assert_eq!(
            check_line("a\u{202e}").unwrap_err().to_string(),
            "character 2 is U+202E, which is invisible or changes how other characters are displayed"
        );
    }

    #[test]
    fn text_must_be_in_nfc() {
        let apart = "Pru\u{308}fung";
        assert_eq!(check_line(apart), Err(LineError::NotComposed));
        assert_eq!(composed(apart), "Prüfung");
        assert_eq!(check_line(&composed(apart)), Ok(()));
        // The angstrom sign and the letter look alike.
        assert_eq!(check_line("\u{212b}"), Err(LineError::NotComposed));
        assert_eq!(composed("\u{212b}"), "\u{c5}");
    }

    #[test]
    fn ascii_is_accepted_exactly_if_printable() {
        for byte in 0..=0x7f_u8 {
            let text = format!("a{}b", char::from(byte));
            let printable = (0x20..=0x7e).contains(&byte);
            assert_eq!(check_line(&text).is_ok(), printable, "{byte:#04x}");
        }
    }
}
