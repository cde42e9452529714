//! The web console: pages for people, and the calls behind their buttons.
//!
//! It is trusted with nothing. A session lets somebody read and propose; whatever has an effect is a statement signed by a passkey, which
//! every node verifies for itself.
//!
//! | module | what it does |
//! |---|---|
//! | `visit` | who asks, in which language, and whether a call comes from our own page |
//! | `sessions`, `tickets`, `sign_in` | signing in, and for how long that holds |
//! | `frame`, `pages`, `assets` | what is shown; the templates are in `templates/` |
//! | `text`, `words`, `changes` | every language's sentences, and things said in them |
//! | `statements` | texts to sign, and their signatures |
//! | `proposals`, `quorum`, `enrolment` | what several people sign, one after the other |
//! | `filter`, `export` | which payments are wanted, and their files |

use std::sync::Arc;

use axum::{Router, routing::get};
use proto::v1::{Failure, FailureCode};

use self::visit::{call, open_call, open_page, page};
use crate::http::{Pages, Problem, Site};

mod assets;
mod changes;
mod enrolment;
mod export;
mod filter;
mod frame;
mod pages;
mod proposals;
mod quorum;
mod sessions;
mod sign_in;
mod statements;
mod text;
mod tickets;
mod visit;
mod words;

struct Console {
    site: Site,
    sessions: sessions::Sessions,
    tickets: tickets::Tickets,
    attempts: sign_in::Attempts,
    exports: export::Turns,
}

/// Everything that the console answers.
pub(crate) fn pages(site: &Site) -> Pages {
    let console = Console {
        site: site.clone(),
        sessions: sessions::Sessions::default(),
        tickets: tickets::Tickets::default(),
        attempts: sign_in::attempts(),
        exports: export::Turns::default(),
    };
    let routes = [
        ("assets/{build}/{name}", get(assets::serve)),
        ("sign-in", open_page(sign_in::show)),
        ("challenges", open_call(sign_in::challenge)),
        ("sessions", open_call(sign_in::begin)),
        ("sessions/end", call(sign_in::end)),
        ("enrol", open_page(enrolment::show)),
        ("enrolments", open_call(enrolment::enrol)),
        ("enrolments/state", open_call(enrolment::state)),
        ("invitations", call(enrolment::invite)),
        ("invitations/check", open_call(enrolment::check)),
        ("requests/{id}", page(pages::request::show)),
        ("payments", page(pages::payments::show)),
        ("payments.csv", page(export::csv)),
        ("payments.json", page(export::json)),
        ("wallets", page(pages::wallets::show)),
        ("policy", page(pages::policy::show)),
        ("policy/next.toml", page(proposals::draft)),
        ("proposals", call(proposals::propose)),
        ("proposals/{id}", page(pages::proposal::show)),
        ("proposals/{id}/policy.toml", page(proposals::download)),
        ("proposals/{id}/discard", call(proposals::discard)),
        ("withdrawals", call(proposals::withdraw)),
        ("quorums.json", page(quorum::list)),
        ("consents/{id}/{person}", page(quorum::download)),
        ("nodes", page(pages::nodes::show)),
        ("freeze", page(pages::freeze::show)),
        ("statements", call(statements::word)),
        ("signatures", call(statements::take)),
    ];
    let mut router = Router::new();
    for home in ["/", "/console", "/console/"] {
        router = router.route(home, page(pages::inbox::show));
    }
    for (path, handler) in routes {
        router = router.route(&format!("/console/{path}"), handler);
    }
    let console = Arc::new(console);
    Pages {
        router: router
            .fallback(visit::nowhere)
            .with_state(Arc::clone(&console)),
        session: Box::new(move |request| visit::account(&console, request)),
    }
}

fn refuse(code: FailureCode, message: impl Into<String>, hint: &str) -> Problem {
    Failure::new(code, message).hint(hint).into()
}

fn internal(error: impl std::fmt::Display) -> Problem {
    tracing::error!(%error, "the console could not answer");
    refuse(
        FailureCode::Internal,
        "the console could not answer",
        "see the coordinator's log",
    )
}

fn random() -> Result<[u8; 32], Problem> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(internal)?;
    Ok(bytes)
}

/// Runs what takes long with a large policy away from the threads that have payments signed.
async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    tokio::task::spawn_blocking(work).await.map_err(internal)
}
