//! Streams OFAC's three XML formats.
//!
//! | format | root | currency | address |
//! |---|---|---|---|
//! | `sdn.xml` | `sdnList` | `id/idType` | `id/idNumber` |
//! | advanced | `Sanctions` | the `FeatureType` that a `Feature` refers to | its `VersionDetail` |
//! | enhanced | `sanctionsData` | `feature/type` | `feature/value` |
//!
//! All other text is searched like remarks, so an address in an unexpected place is not lost.
//! Addresses in comments and attributes are reported.

use std::{collections::BTreeMap, io::Read};

use quick_xml::{
    Reader,
    escape::resolve_xml_entity,
    events::{BytesRef, BytesStart, Event},
};

use super::{
    ascii::AsciiReader,
    ofac,
    parsed::{ParsedList, UnreadReason},
};
use crate::message::printable;

/// The size limit of a document. OFAC's largest has over 100 MB.
const MAX_FILE: u64 = 1 << 30;
const ROOTS: [&str; 3] = ["sdnList", "Sanctions", "sanctionsData"];
const ADDRESS_ELEMENTS: [&str; 3] = ["idNumber", "VersionDetail", "value"];
/// The maximum nesting of elements.
const MAX_DEPTH: usize = 64;
/// The maximum size of one tag or text, in bytes.
const MAX_ITEM: usize = 1 << 20;
/// The maximum number of currencies that the advanced format defines.
const MAX_CURRENCIES: usize = 1_000;

/// An element whose end tag has not been read.
#[derive(Debug)]
struct OpenElement {
    /// The currency of the addresses inside it.
    currency: Option<String>,
    /// The id of a `FeatureType`.
    type_id: Option<String>,
}

#[derive(Debug, Default)]
struct Scanner {
    list: ParsedList,
    open: Vec<OpenElement>,
    /// The text since the last tag.
    text: String,
    /// The currencies of the advanced format, by the id of their feature type.
    currencies: BTreeMap<String, String>,
}

/// Reads a document of at most [`MAX_FILE`] bytes. Memory does not grow with its size,
/// only with the number of addresses.
pub(super) fn parse(source: impl Read) -> Result<ParsedList, String> {
    let mut reader = Reader::from_reader(AsciiReader::new(source));
    reader.config_mut().expand_empty_elements = true;
    let mut scanner = Scanner::default();
    let mut buffer = Vec::new();
    loop {
        buffer.clear();
        reader.get_mut().budget = MAX_ITEM;
        let event = reader.read_event_into(&mut buffer);
        if reader.get_ref().length > MAX_FILE {
            return Err(format!("larger than {MAX_FILE} bytes"));
        }
        let line = reader.get_ref().line;
        let result = match event {
            Ok(Event::Eof) if scanner.open.is_empty() => return Ok(scanner.list),
            Ok(event) => scanner.read(line, event),
            Err(quick_xml::Error::Io(error)) => Err(error.to_string()),
            Err(error) => Err(format!(
                "invalid XML ({}); download the file again",
                printable(&error.to_string())
            )),
        };
        result.map_err(|message| format!("line {line}: {message}"))?;
    }
}

impl Scanner {
    fn read(&mut self, line: usize, event: Event<'_>) -> Result<(), String> {
        match event {
            Event::Start(tag) => self.start(line, &tag)?,
            Event::End(tag) => self.end(line, tag.local_name().into_inner()),
            Event::Text(text) => self.text.push_str(&text),
            Event::CData(text) => self.text.push_str(&text),
            Event::GeneralRef(reference) => self.text.push_str(&resolve(&reference)?),
            Event::Comment(text) => self.list.report_all(line, &text, UnreadReason::Unrecognised),
            Event::DocType(_) => {
                return Err("a DOCTYPE is not accepted; OFAC's lists have none".to_owned());
            }
            Event::Eof => return Err("the XML ends too early; download the file again".to_owned()),
            Event::Empty(_) | Event::Decl(_) | Event::PI(_) => {}
        }
        if self.text.len() > MAX_ITEM || self.currencies.len() > MAX_CURRENCIES {
            return Err("a text is too long, or there are too many currencies".to_owned());
        }
        self.list.check_size()
    }

    fn start(&mut self, line: usize, tag: &BytesStart<'_>) -> Result<(), String> {
        let name = tag.local_name().into_inner();
        if self.open.is_empty() && !ROOTS.contains(&name) {
            return Err(format!(
                "<{}> is not the root of one of OFAC's XML formats; convert the list to CSV or JSON",
                printable(name)
            ));
        }
        if self.open.len() >= MAX_DEPTH {
            return Err(format!("elements are nested more than {MAX_DEPTH} deep"));
        }
        ofac::read_remarks(&mut self.list, line, &self.text);
        self.text.clear();
        // The check for repeated names would take quadratic time.
        for attribute in tag.attributes().with_checks(false).flatten() {
            self.list.report_all(line, &attribute.value, UnreadReason::Unrecognised);
        }

        let attribute = |key: &str| Some(tag.try_get_attribute(key).ok()??.value.into_owned());
        let mut element = OpenElement { currency: None, type_id: None };
        if name == "FeatureType" {
            element.type_id = attribute("ID");
        } else if name == "Feature"
            && let Some(id) = attribute("FeatureTypeID")
        {
            element.currency = self.currencies.get(&id).cloned();
        }
        self.open.push(element);
        Ok(())
    }

    fn end(&mut self, line: usize, name: &str) {
        let type_id = self.open.pop().and_then(|element| element.type_id);
        if let Some(code) = ofac::currency_of(&self.text) {
            if let Some(id) = type_id {
                self.currencies.insert(id, code.to_owned());
            } else if matches!(name, "idType" | "type")
                && let Some(parent) = self.open.last_mut()
            {
                parent.currency = Some(code.to_owned());
            }
        } else if ADDRESS_ELEMENTS.contains(&name)
            && let Some(currency) = self.open.iter().rev().find_map(|open| open.currency.as_deref())
        {
            ofac::read_value(&mut self.list, line, currency, &self.text);
        } else {
            ofac::read_remarks(&mut self.list, line, &self.text);
        }
        self.text.clear();
    }
}

/// Resolves a character reference or one of XML's five entities. No other entity is expanded.
fn resolve(reference: &BytesRef<'_>) -> Result<String, String> {
    let character = reference.resolve_char_ref().ok().flatten().map(String::from);
    let text = character.or_else(|| resolve_xml_entity(reference).map(str::to_owned));
    text.ok_or_else(|| format!("unknown entity &{};", printable(reference)))
}
