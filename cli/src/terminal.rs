//! Questions to whoever sits at the terminal.

use std::io::{self, IsTerminal as _, Write as _};

use crate::fail::Fail;

/// Whether somebody would see a question and could answer it.
pub(crate) fn is_attended() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// The answer without blanks around it; none at the end of input.
pub(crate) async fn ask(question: &'static str) -> Result<Option<String>, Fail> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    // On a thread that nobody waits for, so that Ctrl-C ends the verb at once.
    std::thread::spawn(move || {
        let asked = io::stderr().write_all(question.as_bytes());
        let _gone = sender.send(asked.and_then(|()| io::stdin().lines().next().transpose()));
    });
    let answer = receiver.await.map_err(Fail::failed)?;
    let answer = answer.map_err(|e| Fail::failed(format_args!("cannot ask: {e}")))?;
    Ok(answer.map(|line| line.trim().to_owned()))
}
