//! Prompts on the user's terminal, even if standard error is redirected.

use parking_lot::{Mutex, MutexGuard};
use std::{
    fs::File,
    io::{self, BufRead as _, IsTerminal as _, Read as _, Write as _},
    os::fd::AsFd as _,
};

use crate::fail::{Exit, Fail};

/// The maximum length of an answer, in bytes.
const MAX_ANSWER: u64 = 4096;

/// Returns whether standard input is a terminal.
#[must_use]
pub fn is_attended() -> bool {
    io::stdin().is_terminal()
}

fn is_redirected() -> bool {
    is_attended() && !io::stderr().is_terminal()
}

/// Required output that went to a pipe or file instead of the terminal. Global, because a process
/// has one terminal.
fn unseen() -> MutexGuard<'static, String> {
    static UNSEEN: Mutex<String> = Mutex::new(String::new());
    UNSEEN.lock()
}

/// Saves a line to repeat above the next prompt, if standard error is redirected.
pub(crate) fn keep_for_prompt(line: &str) {
    if is_redirected() {
        unseen().extend([line, "\n"]);
    }
}

/// Opens the user's terminal, or standard error if there is none.
pub fn screen() -> io::Result<File> {
    if !is_redirected() {
        return io::stderr().as_fd().try_clone_to_owned().map(File::from);
    }
    // Under `su -c` there is no controlling terminal.
    let controlling = File::options().write(true).open("/dev/tty");
    controlling.or_else(|_| io::stdin().as_fd().try_clone_to_owned().map(File::from))
}

/// Prompts and returns the trimmed answer, or `None` at the end of input.
#[expect(clippy::disallowed_methods, reason = "`take` limits the read")]
pub fn ask_blocking(question: &str) -> Result<Option<String>, Fail> {
    let unseen = std::mem::take(&mut *unseen());
    let answer = screen()
        .and_then(|mut screen| write!(screen, "{unseen}{question}"))
        .and_then(|()| io::stdin().lock().take(MAX_ANSWER).lines().next().transpose())
        .map_err(|e| Fail::failed(format_args!("failed to prompt: {e}")))?;
    crate::interrupt::check()?;
    Ok(answer.map(|line| line.trim().to_owned()))
}

/// Asks the user to type `word`, unless `is_confirmed` is set.
///
/// # Errors
/// There is no terminal, or the user types something else.
pub fn confirm(is_confirmed: bool, word: &str) -> Result<(), Fail> {
    if is_confirmed {
        return Ok(());
    }
    if !is_attended() {
        return Err(Fail::new(Exit::Usage, "confirmation required, but there is no terminal")
            .hint("run it on a terminal, or add --yes"));
    }

    let question = format!("Type `{word}` to continue: ");
    if ask_blocking(&question)?.as_deref() == Some(word) {
        Ok(())
    } else {
        Err(Fail::new(Exit::Interrupted, "nothing was done"))
    }
}
