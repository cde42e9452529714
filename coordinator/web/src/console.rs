//! The web console: its pages, and the calls behind their buttons.
//!
//! The console is not trusted. A session only allows reading and proposing; every action with an
//! effect is a statement signed by a passkey, which each node verifies itself. A revocation is a
//! proposal too: the watcher submits it as a request under the policy.
//!
//! | module | responsibility |
//! |---|---|
//! | `visit` | the caller's session and language, and origin and CSRF checks |
//! | `sessions`, `tickets`, `sign_in`, `audit` | sign-in, session lifetime, and their audit entries |
//! | `permissions` | the actions that the policy allows the signed-in person |
//! | `layout`, `pages`, `assets` | rendering; the templates are in `templates/` |
//! | `text`, `display`, `rounded`, `changes` | translations, and localised values and policy changes |
//! | `statements`, `approvals`, `rejection` | texts to sign and their signatures; batches; reasons |
//! | `transfers`, `retries`, `transfer_status` | starting a transfer; retrying it; its state on the chain |
//! | `proposals`, `quorum`, `enrolment` | changes for which several approvers' signatures are collected |
//! | `edits` | the forms for everyday changes of the policy |
//! | `people` | the list of people; the pages that add and suspend one |
//! | `addresses` | additions to the address book, and removals from it |
//! | `form` | the fields of forms that select what a page shows |
//! | `filter`, `search_text`, `export` | payment filters, search and exports |
//! | `incoming`, `outgoing`, `timeline` | deposits and requests, and their merged list |
//! | `books`, `statement_form` | rows of the books; the choice of an account statement |
//! | `workers` | bounded pools for CPU-heavy work |

use std::sync::Arc;

use axum::{Router, routing::get};
use quorate_proto::v1::FailureCode;

use self::visit::{call, governing_call, governing_page, open_call, open_page, page};
use crate::{
    export::RunningExports,
    http::{Pages, Problem, Site, forbid, refuse},
};

mod addresses;
mod approvals;
mod assets;
mod audit;
mod books;
mod changes;
mod display;
mod edits;
mod enrolment;
mod export;
mod filter;
mod form;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod fuzzing;
mod incoming;
mod layout;
mod outgoing;
mod pages;
mod people;
mod permissions;
mod proposals;
mod quorum;
mod rejection;
mod retries;
mod rounded;
mod search_text;
mod sessions;
mod sign_in;
mod statement_form;
mod statements;
mod text;
mod tickets;
mod timeline;
mod transfer_status;
mod transfers;
mod visit;
mod workers;

const HOMES: [&str; 3] = ["/", "/console", "/console/"];

struct Console {
    site: Site,
    sessions: sessions::Sessions,
    tickets: tickets::Tickets,
    failed_sign_ins: sign_in::FailedSignIns,
    /// By person.
    exports: RunningExports<String>,
}

pub(crate) fn pages(site: &Site) -> Pages {
    let console = Console {
        site: site.clone(),
        sessions: sessions::Sessions::default(),
        tickets: tickets::Tickets::default(),
        failed_sign_ins: sign_in::failed_sign_ins(),
        exports: RunningExports::default(),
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
        ("approvals", page(pages::batch::show)),
        ("approvals/statements", call(approvals::draft_texts)),
        ("approvals/signatures", call(approvals::submit_signed)),
        ("overview", page(pages::overview::show)),
        ("transfer", page(pages::new_transfer::show)),
        ("transfers/prepare", call(transfers::prepare)),
        ("transfers/{id}/retry", call(retries::prepare)),
        ("transfers", call(transfers::submit_signed)),
        ("payments", page(pages::payments::show)),
        ("payments.csv", page(export::csv)),
        ("payments.json", page(export::json)),
        ("books/statement", page(pages::account_statement::show)),
        ("books/statement.csv", page(pages::account_statement::csv)),
        ("wallets", page(pages::wallets::show)),
        ("allowances", page(pages::allowances::show)),
        ("allowances/revoke", call(pages::allowances::revoke)),
        ("addresses", page(pages::addresses::show)),
        ("addresses/add", call(addresses::add)),
        ("addresses/import", call(addresses::import)),
        ("addresses/removal", call(addresses::draft_removal)),
        ("addresses/remove", call(addresses::remove)),
        ("policy", governing_page(pages::policy::show)),
        ("policy/change", page(edits::show)),
        ("policy/changes", call(edits::propose)),
        ("policy/next.toml", governing_page(proposals::draft)),
        ("proposals", governing_call(proposals::propose)),
        ("proposals/{id}", governing_page(pages::proposal::show)),
        ("proposals/{id}/policy.toml", governing_page(proposals::download)),
        ("proposals/{id}/discard", call(proposals::discard)),
        ("people/new", page(people::show_form)),
        ("people/suspend", page(people::show_suspension)),
        ("withdrawals", governing_call(proposals::withdraw)),
        ("quorums.json", governing_page(quorum::list)),
        ("consents/{id}/{person}", governing_page(quorum::download)),
        ("nodes", page(pages::nodes::show)),
        ("freeze", governing_page(pages::freeze::show)),
        ("statements", governing_call(statements::draft_text)),
        ("signatures", governing_call(statements::submit_signed)),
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
        router: router.fallback(visit::not_found).with_state(Arc::clone(&console)),
        session: Box::new(move |request| visit::account(&console, request)),
    }
}

/// Returns whether a path is needed to sign in and freeze.
pub(crate) fn is_sign_in_path(path: &str) -> bool {
    HOMES.contains(&path)
        || path.strip_prefix("/console/").is_some_and(|rest| {
            matches!(rest, "sign-in" | "challenges" | "sessions" | "freeze")
                || rest.starts_with("assets/")
        })
}

fn internal(error: impl std::fmt::Display) -> Problem {
    tracing::error!(%error, "console request failed");
    refuse(FailureCode::Internal, "the console request failed", "see the coordinator's log")
}

fn random_bytes() -> Result<[u8; 32], Problem> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(internal)?;
    Ok(bytes)
}

/// Runs work that is slow for a large policy off the threads that sign payments.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    workers::POLICIES.run(work).await
}
