//! Questions to whoever sits at the terminal, wherever standard error goes.

use std::{
    fs::File,
    io::{self, IsTerminal as _, Write as _},
    os::fd::AsFd as _,
    sync::{Mutex, MutexGuard, PoisonError},
};

use crate::fail::{Exit, Fail};

/// Whether somebody could answer a question.
#[must_use]
pub fn is_attended() -> bool {
    io::stdin().is_terminal()
}

fn is_redirected() -> bool {
    is_attended() && !io::stderr().is_terminal()
}

/// What had to be seen and went into a pipe or a file. A process has one terminal, so it has one of these.
fn unseen() -> MutexGuard<'static, String> {
    static UNSEEN: Mutex<String> = Mutex::new(String::new());
    UNSEEN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Has a line of standard error stand above the next question, if it did not reach the terminal.
pub(crate) fn keep_for_question(line: &str) {
    if is_redirected() {
        unseen().extend([line, "\n"]);
    }
}

/// The terminal that somebody sits at, or else standard error.
pub fn screen() -> io::Result<File> {
    if !is_redirected() {
        return io::stderr().as_fd().try_clone_to_owned().map(File::from);
    }
    // Under `su -c` there is no controlling terminal.
    let controlling = File::options().write(true).open("/dev/tty");
    controlling.or_else(|_| io::stdin().as_fd().try_clone_to_owned().map(File::from))
}

/// The answer without blanks around it; none at the end of input.
pub fn ask_blocking(question: &str) -> Result<Option<String>, Fail> {
    let unseen = std::mem::take(&mut *unseen());
    let answer = screen()
        .and_then(|mut screen| write!(screen, "{unseen}{question}"))
        .and_then(|()| io::stdin().lines().next().transpose())
        .map_err(|e| Fail::failed(format_args!("cannot ask: {e}")))?;
    crate::interrupt::check()?;
    Ok(answer.map(|line| line.trim().to_owned()))
}

/// Has whoever sits there type a word, unless it is certain already.
///
/// # Errors
/// Nobody is there, or something else is typed.
pub fn confirm(certain: bool, word: &str) -> Result<(), Fail> {
    if certain {
        return Ok(());
    }
    if !is_attended() {
        return Err(Fail::new(Exit::Usage, "nobody is there to confirm what is shown")
            .hint("run it on a terminal, or add --yes"));
    }
    let asked = format!("Type `{word}` to go on: ");
    if ask_blocking(&asked)?.as_deref() == Some(word) {
        Ok(())
    } else {
        Err(Fail::new(Exit::Interrupted, "nothing was done"))
    }
}
