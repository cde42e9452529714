//! The help in a terminal.

use quorate_testkit::help::in_terminal;

#[test]
fn the_help_fits_a_terminal() {
    let program = env!("CARGO_BIN_EXE_quorate-wallet-server");
    for subcommand in
        ["", "init", "copy-keys", "retire", "revoke", "seal", "rotate", "rotate activate"]
    {
        in_terminal(program, &format!("{subcommand} --help"), 80);
    }
}
