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
use quorate_proto::v1::{Failure, FailureCode};

use self::visit::{call, governing_call, governing_page, open_call, open_page, page};
use crate::http::{Pages, Problem, Site};

mod assets;
mod changes;
mod enrolment;
mod export;
mod filter;
mod frame;
mod lanes;
mod pages;
mod proposals;
mod quorum;
mod record;
mod sessions;
mod sign_in;
mod statements;
mod text;
mod tickets;
mod visit;
mod words;

const HOMES: [&str; 3] = ["/", "/console", "/console/"];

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
        ("sessions/end", governing_call(sign_in::end)),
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
        ("policy", governing_page(pages::policy::show)),
        ("policy/next.toml", governing_page(proposals::draft)),
        ("proposals", governing_call(proposals::propose)),
        ("proposals/{id}", governing_page(pages::proposal::show)),
        ("proposals/{id}/policy.toml", governing_page(proposals::download)),
        ("proposals/{id}/discard", call(proposals::discard)),
        ("withdrawals", governing_call(proposals::withdraw)),
        ("quorums.json", governing_page(quorum::list)),
        ("consents/{id}/{person}", governing_page(quorum::download)),
        ("nodes", page(pages::nodes::show)),
        ("freeze", governing_page(pages::freeze::show)),
        ("statements", governing_call(statements::word)),
        ("signatures", governing_call(statements::take)),
    ];
    let mut router = Router::new();
    for home in HOMES {
        router = router.route(home, page(pages::inbox::show));
    }
    for (path, handler) in routes {
        router = router.route(&format!("/console/{path}"), handler);
    }
    let console = Arc::new(console);
    Pages {
        router: router.fallback(visit::nowhere).with_state(Arc::clone(&console)),
        session: Box::new(move |request| visit::account(&console, request)),
    }
}

/// Whether somebody who comes to sign in and freeze needs this path.
pub(crate) fn is_way_in(path: &str) -> bool {
    HOMES.contains(&path)
        || path.strip_prefix("/console/").is_some_and(|rest| {
            matches!(rest, "sign-in" | "challenges" | "sessions" | "freeze")
                || rest.starts_with("assets/")
        })
}

fn refuse(code: FailureCode, message: impl Into<String>, hint: &str) -> Problem {
    Failure::new(code, message).hint(hint).into()
}

fn internal(error: impl std::fmt::Display) -> Problem {
    tracing::error!(%error, "the console could not answer");
    refuse(FailureCode::Internal, "the console could not answer", "see the coordinator's log")
}

fn random() -> Result<[u8; 32], Problem> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(internal)?;
    Ok(bytes)
}

/// Runs what takes long with a large policy away from the threads that have payments signed.
async fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, Problem> {
    lanes::POLICIES.run(work).await
}
