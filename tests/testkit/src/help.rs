//! Reads a program's help as a terminal shows it. Needs util-linux's `script`.

use std::process::{Command, Stdio};

/// Returns the output of a program in a terminal of this width, and asserts that every line fits.
pub fn in_terminal(program: &str, arguments: &str, columns: usize) -> String {
    let shell_line = format!("stty cols {columns}; \"$PROGRAM\" {arguments}");
    let output = Command::new("script")
        .args(["-qec", &shell_line, "/dev/null"])
        .envs([("PROGRAM", program), ("NO_COLOR", "1"), ("SHELL", "/bin/sh")])
        .stdin(Stdio::null())
        .output()
        .expect("`script` runs");
    let help = String::from_utf8_lossy(&output.stdout).replace('\r', "");

    assert!(help.contains("\nUsage: "), "`{arguments}` prints no help:\n{help}");
    for line in help.lines() {
        assert!(line.chars().count() <= columns, "`{arguments}` is too wide:\n{line}");
    }
    help
}
