//! Prompts on the user's terminal; see [`quorate_node_cli::terminal`].

pub(crate) use quorate_node_cli::terminal::{ask_blocking, confirm, is_attended, screen};

use crate::fail::Fail;

/// Like [`ask_blocking`], on a detached thread, so that Ctrl-C ends the subcommand at once.
pub(crate) async fn ask(question: &'static str) -> Result<Option<String>, Fail> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || {
        let _gone = sender.send(ask_blocking(question));
    });
    Ok(receiver.await.map_err(Fail::failed)??)
}
