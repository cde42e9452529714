//! Translates the reasons for a loosening, which the policy gives as English sentences.
//!
//! The English table `loosening` holds the sentences of everyday changes, with a placeholder for each
//! name. Any other reason stays in English.

use std::fmt::Display;

use crate::console::text::Text;

/// A reason why a change counts as a loosening.
pub(in crate::console) struct Reason {
    pub(in crate::console) text: String,
    /// The tag of its language.
    pub(in crate::console) language: &'static str,
}

impl Reason {
    pub(super) fn new(t: Text, english: String) -> Self {
        let translated = match english.split_once(": ") {
            Some((entry, edit)) => translate(t, entry)
                .zip(translate(t, edit))
                .map(|(entry, edit)| t.fill("value.named", &[&entry, &edit])),
            None => translate(t, &english),
        };
        match translated {
            Some(text) => Self { text, language: t.tag() },
            None => Self { text: english, language: Text::english().tag() },
        }
    }
}

fn translate(t: Text, english: &str) -> Option<String> {
    Text::english().table("loosening").find_map(|(key, pattern)| {
        let names = names_in(english, pattern)?;
        let names: Vec<&dyn Display> = names.iter().map(|name| -> &dyn Display { name }).collect();
        Some(t.fill(t.name("loosening", key), &names))
    })
}

/// Returns the words in the places of a pattern's placeholders, if all other words match.
fn names_in<'s>(sentence: &'s str, pattern: &str) -> Option<Vec<&'s str>> {
    let mut words = sentence.split(' ');
    let mut names = Vec::new();
    for expected in pattern.split(' ') {
        let word = words.next()?;
        if expected.starts_with('{') {
            names.push(word.trim_end_matches(','));
        } else if word != expected {
            return None;
        }
    }
    words.next().is_none().then_some(names)
}
