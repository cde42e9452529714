//! What people write for people to read before they sign: one line, in any script that shows it in one way only.
//!
//! An approver reads the note of a request among lines that say where money goes, on a terminal or in an editor that this crate does not
//! know. So [`check_line`] lets through what looks the same everywhere and leaves its surroundings alone:
//!
//! | | |
//! |---|---|
//! | taken | letters, digits, punctuation, symbols and emoji of every script that is written from left to right; the space U+0020 |
//! | refused | what is not in Normalization Form C; control and format characters, joiners among them, which put several emoji into one; everything else that cannot be seen; spaces that look like the ordinary one or wider; private and unassigned characters |
//! | refused | right-to-left scripts: beside digits and other letters they change the order in which the line is read, and each program orders it in its own way |
//! | refused | combining marks that stand on no letter, strike it through, enclose it, or pile up |
//!
//! A selector U+FE0F directly behind an emoji is taken: keyboards write it, and it only asks for the coloured picture.
//!
//! Which characters are assigned follows the Unicode version of the tables that are built in. Sides with older tables refuse newer
//! characters; nothing is read in two ways.

use core::fmt;

use unicode_normalization::char::canonical_combining_class;
use unicode_normalization::{UnicodeNormalization as _, is_nfc};
use unicode_properties::{GeneralCategory, UnicodeEmoji as _, UnicodeGeneralCategory as _};

/// The most marks in a row that take no room of their own, by the advice of UTS 39, section 5.4.
const MAX_MARKS: usize = 4;
/// The most of them that stand above or below each other and so come near other lines.
const MAX_PILED: usize = 2;
/// The lowest combining class of marks that are placed around a letter instead of being part of it.
const PLACED: u8 = 200;
/// The combining class of marks that are drawn over a letter.
const OVERLAY: u8 = 1;
/// Asks for the coloured picture of the emoji before it.
const EMOJI_STYLE: char = '\u{fe0f}';

/// Why a text may not be a line that people are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LineError {
    /// A character that may not stand there.
    #[error("character {position} is U+{:04X}, {flaw}", u32::from(*.character))]
    Character {
        /// Which one, counted from 1.
        position: usize,
        /// The character.
        character: char,
        /// What is wrong with it.
        flaw: Flaw,
    },
    /// A space at the beginning or end, which nobody would see.
    #[error("it begins or ends with a space")]
    Edge,
    /// Equal to the eye and another text to a program: see [`composed`].
    #[error("it is not in Unicode's composed form (NFC)")]
    NotComposed,
}

/// What is wrong with a character.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Flaw {
    /// It cannot be seen, or changes how others are shown.
    Hidden,
    /// It stands on no letter, over it, or on top of too many others.
    Mark,
    /// It is written from right to left.
    RightToLeft,
    /// It is a space and not the ordinary one.
    Space,
    /// It is not assigned, or everybody gives it a meaning of their own.
    Unknown,
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hidden => "which cannot be seen or changes how others are shown",
            Self::Mark => "a mark that stands on no letter, covers it, or is one of too many",
            Self::RightToLeft => {
                "of a script that is written from right to left, which changes the order in which the line is read"
            }
            Self::Space => "a space that is not the ordinary one",
            Self::Unknown => "which does not look the same everywhere",
        })
    }
}

/// The same text in Normalization Form C: letters with their accents in one character.
#[must_use]
pub fn composed(text: &str) -> String {
    text.nfc().collect()
}

/// Whether a text may be one line of what people are shown. It may be empty.
///
/// # Errors
/// [`LineError`] with the first character that may not stand there.
pub fn check_line(text: &str) -> Result<(), LineError> {
    let mut before = Before::default();
    for (position, character) in (1..).zip(text.chars()) {
        before = before.then(character).map_err(|flaw| LineError::Character {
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

/// What a character is judged by besides itself.
#[derive(Clone, Copy, Debug, Default)]
struct Before {
    is_letter: bool,
    is_emoji: bool,
    /// Marks in a row that take no room.
    marks: usize,
    /// Those of them that are placed around the letter.
    piled: usize,
}

impl Before {
    fn then(self, c: char) -> Result<Self, Flaw> {
        use GeneralCategory as Is;

        if self.is_emoji && c == EMOJI_STYLE {
            return Ok(Self::default());
        }
        if is_hidden(c) || is_blank(c) {
            return Err(Flaw::Hidden);
        }
        if is_right_to_left(c) {
            return Err(Flaw::RightToLeft);
        }
        match c.general_category() {
            Is::Control | Is::Format | Is::LineSeparator | Is::ParagraphSeparator => {
                Err(Flaw::Hidden)
            }
            Is::PrivateUse | Is::Surrogate | Is::Unassigned => Err(Flaw::Unknown),
            Is::SpaceSeparator if c != ' ' => Err(Flaw::Space),
            Is::EnclosingMark => Err(Flaw::Mark),
            Is::NonspacingMark => self.marked(canonical_combining_class(c)),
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

    /// One more mark that takes no room of its own.
    fn marked(self, class: u8) -> Result<Self, Flaw> {
        let piled = self.piled.saturating_add(usize::from(class >= PLACED));
        let marks = self.marks.saturating_add(1);
        if !self.is_letter || class == OVERLAY || piled > MAX_PILED || marks > MAX_MARKS {
            return Err(Flaw::Mark);
        }
        Ok(Self { marks, piled, ..self })
    }
}

/// Characters that let a text look like another one to the person who is asked to sign it: invisible ones, those that change
/// the direction, and the second set of control characters, which terminals obey.
pub(crate) const fn is_hidden(c: char) -> bool {
    matches!(c,
        '\u{0080}'..='\u{009f}' | '\u{00ad}' | '\u{034f}' | '\u{061c}' | '\u{115f}' | '\u{1160}' | '\u{17b4}' | '\u{17b5}'
        | '\u{180b}'..='\u{180f}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{3164}'
        | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' | '\u{ffa0}' | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}')
}

/// Letters and symbols by their category, and nothing or a stand-in for something lost to the eye.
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

/// The blocks whose characters are of a right-to-left class unless Unicode says otherwise (DerivedBidiClass.txt). It says so of none that
/// is a letter.
const fn is_right_to_left(c: char) -> bool {
    matches!(c,
        '\u{0590}'..='\u{08ff}' | '\u{fb1d}'..='\u{fdff}' | '\u{fe70}'..='\u{fefe}' | '\u{10800}'..='\u{10fff}'
        | '\u{1e800}'..='\u{1efff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notes_in_many_scripts_are_taken() {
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
    fn a104_what_misleads_the_eye_is_refused_with_its_place() {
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
            "character 2 is U+202E, which cannot be seen or changes how others are shown"
        );
    }

    #[test]
    fn one_text_has_one_spelling() {
        let apart = "Pru\u{308}fung";
        assert_eq!(check_line(apart), Err(LineError::NotComposed));
        assert_eq!(composed(apart), "Prüfung");
        assert_eq!(check_line(&composed(apart)), Ok(()));
        // The sign of the unit and the letter look alike.
        assert_eq!(check_line("\u{212b}"), Err(LineError::NotComposed));
        assert_eq!(composed("\u{212b}"), "\u{c5}");
    }

    #[test]
    fn printable_ascii_is_what_it_was() {
        for byte in 0..=0x7f_u8 {
            let text = format!("a{}b", char::from(byte));
            let printable = (0x20..=0x7e).contains(&byte);
            assert_eq!(check_line(&text).is_ok(), printable, "{byte:#04x}");
        }
    }
}
