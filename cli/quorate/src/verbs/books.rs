//! `quorate books`: reads the watcher's pages and verifies them on this machine.

mod payments;
mod rows;
mod source;
mod statement;
mod status;

use crate::{args::books::BooksCommand, context::Context, fail::Fail, output::Reply};

pub(super) async fn run(context: &Context, command: BooksCommand) -> Result<Reply, Fail> {
    match command {
        BooksCommand::Status(args) => status::run(context, &args).await,
        BooksCommand::Statement(args) => statement::run(context, &args).await,
        BooksCommand::Rows(args) => rows::run(context, &args).await,
    }
}
