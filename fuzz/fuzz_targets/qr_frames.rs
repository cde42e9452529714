//! A QR scanner's output. A scan yields the file that was shown or is refused, and all fragments in
//! any order yield it.
#![no_main]

use cli::fuzzing::{encode_frames, frame_numbers, read_frames};
use libfuzzer_sys::fuzz_target;
use quorate_fuzz::script::Script;
use ur::bytewords::{self, Style};

fuzz_target!(|bytes: &[u8]| {
    match bytes {
        [0, script @ ..] => scan_changed_frames(&mut Script::new(script)),
        _ => drop(scan(bytes)),
    }
});

fn scan(text: &[u8]) -> Option<Vec<u8>> {
    let result = read_frames(text, |known, total| assert!(known <= total));
    match &result {
        Ok(file) => assert!(file.len() < text.len()),
        Err(fail) => assert!(!fail.message.contains(char::is_control), "{fail:?}"),
    }
    result.ok()
}

fn scan_changed_frames(script: &mut Script<'_>) {
    let (fragment, file) = (u16::from(script.byte()) + 8, script.bytes());
    let is_redundant = script.below(2) == 1;
    let lines = encode_frames(file, fragment, is_redundant);
    let (mut lines, mut is_lossy, mut is_forged) = (lines.expect("a short file"), false, false);
    while let Some(decision) = script.try_byte() {
        let [at, other] = [(); 2].map(|()| script.below(lines.len()));
        match decision % 4 {
            0 => lines.swap(at, other),
            1 => lines.insert(at, lines[other].to_lowercase()),
            2 => (lines[at], is_lossy) = (String::new(), true),
            _ => (lines[at], is_forged) = (forge(script, &lines[at]).unwrap_or_default(), true),
        }
    }
    match scan(lines.join("\n").as_bytes()) {
        Some(scanned) => assert!(is_forged || scanned == file),
        None => assert!(is_forged || is_lossy, "a complete scan was refused"),
    }
}

/// Changes a frame's CBOR, and gives it the path and checksum that match.
fn forge(script: &mut Script<'_>, line: &str) -> Option<String> {
    let (_, mut body) = ur::decode(&line.to_lowercase()).ok()?;
    if script.below(2) == 0 {
        script.change(&mut body);
    } else {
        body = Script::new(script.bytes()).edit(&body);
    }
    let path = match frame_numbers(&body) {
        Some((sequence, fragments)) => format!("{sequence}-{fragments}/"),
        None => String::new(),
    };
    Some(format!("ur:x-quorate-state/{path}{}", bytewords::encode(&body, Style::Minimal)))
}
