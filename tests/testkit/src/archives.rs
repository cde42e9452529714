//! The archives in `tests/compat`, which hold the data that released builds stored.

use std::{
    fs::File,
    io::{self, BufReader},
    path::Path,
    process::{Command, Stdio},
};

use lzma_rust2::XzReader;

const ARCHIVES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compat");

/// Unpacks `tests/compat/NAME.tar.xz` into an existing directory.
pub fn unpack(name: &str, dir: &Path) {
    let file = File::open(format!("{ARCHIVES}/{name}.tar.xz")).expect("the archive exists");

    // `tar` would need the `xz` program to decompress. With `--ignore-zeros` it reads to the end of
    // its input, so the pipe never breaks.
    let mut command = Command::new("tar");
    command.args(["--extract", "--ignore-zeros", "--file", "-", "--directory"]).arg(dir);
    let mut tar = command.stdin(Stdio::piped()).spawn().expect("tar starts");
    let input = tar.stdin.as_mut().expect("a pipe");
    let copied = io::copy(&mut XzReader::new(BufReader::new(file), false), input);

    let status = tar.wait().expect("tar ends");
    assert!(copied.is_ok() && status.success(), "failed to unpack {name}: {copied:?}, {status}");
}
