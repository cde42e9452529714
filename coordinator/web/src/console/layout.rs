//! The layout around every page, and the response headers of pages and files.

use askama::Template;
use axum::{
    http::{StatusCode, header},
    response::IntoResponse as _,
};
use quorate_proto::v1;
use sha2::{Digest as _, Sha256};

use super::{
    assets, internal, quorum, sessions,
    text::Text,
    visit::{Guest, Outcome, Visit},
};
use crate::http::Problem;

const CONTENT_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The sections that always have a tab, with their paths.
const MAIN_SECTIONS: [(&str, &str); 4] = [
    ("inbox", "/"),
    ("overview", "/console/overview"),
    ("payments", "/console/payments"),
    ("statements", "/console/books/statement"),
];
/// The sections that a narrow screen has in a menu.
const MORE_SECTIONS: [(&str, &str); 4] = [
    ("wallets", "/console/wallets"),
    ("addresses", "/console/addresses"),
    ("policy", "/console/policy"),
    ("nodes", "/console/nodes"),
];

#[derive(Template)]
#[template(path = "layout.html")]
struct Layout<'a> {
    t: Text,
    title: &'a str,
    assets: &'a str,
    frame: Option<Frame<'a>>,
    live: bool,
    /// HTML rendered by another template, and therefore already escaped.
    content: String,
}

/// The parts of the layout that only a signed-in user sees.
struct Frame<'a> {
    section: &'a str,
    person: &'a str,
    csrf: String,
    maybe_copied: bool,
    suspended: bool,
    waiting: usize,
    freeze: v1::FreezeState,
}

impl Frame<'_> {
    fn offers(&self, section: &str) -> bool {
        !self.suspended || section == "policy"
    }

    fn is_in(&self, section: &str) -> bool {
        self.section == section
    }
}

#[derive(Template)]
#[template(path = "error.html")]
struct ErrorPage<'a> {
    t: Text,
    title: &'a str,
    detail: &'a str,
}

impl Guest {
    pub(super) fn show(&self, title: &str, page: &impl Template) -> Outcome {
        self.send(StatusCode::OK, None, title, page.render())
    }

    /// Renders an error as a page for browsers, and as a problem document for other clients.
    pub(super) fn explain(&self, problem: Problem) -> Outcome {
        self.send_error(None, problem)
    }

    pub(super) fn wants_page(&self) -> bool {
        self.header(header::ACCEPT).contains("text/html")
    }

    fn send_error(&self, frame: Option<Frame<'_>>, problem: Problem) -> Outcome {
        if !self.wants_page() {
            return Err(problem);
        }
        let title = self.t.say(match problem.status() {
            StatusCode::NOT_FOUND => "error.unknown",
            _ => "error.other",
        });
        let page = ErrorPage { t: self.t, title, detail: problem.detail() };
        self.send(problem.status(), frame, title, page.render())
    }

    fn send(
        &self,
        status: StatusCode,
        frame: Option<Frame<'_>>,
        title: &str,
        content: askama::Result<String>,
    ) -> Outcome {
        let content = content.map_err(internal)?;
        let live = status.is_success();
        let layout = Layout { t: self.t, title, assets: &assets::FOLDER, frame, live, content };
        let html = layout.render().map_err(internal)?;

        let tag = format!("\"{:.32}\"", hex::encode(Sha256::digest(&html)));
        if live && self.header(header::IF_NONE_MATCH).ends_with(&tag) {
            return Ok((StatusCode::NOT_MODIFIED, [(header::ETAG, tag)]).into_response());
        }
        let headers = [
            (header::CONTENT_TYPE, "text/html; charset=utf-8"),
            (header::CONTENT_SECURITY_POLICY, CONTENT_POLICY),
            (header::ETAG, &tag),
        ];
        Ok((status, headers, html).into_response())
    }
}

impl Visit {
    pub(super) async fn show(
        &self,
        section: &str,
        title: &str,
        page: &(impl Template + Sync),
    ) -> Outcome {
        self.show_as(StatusCode::OK, section, title, page).await
    }

    pub(super) async fn show_as(
        &self,
        status: StatusCode,
        section: &str,
        title: &str,
        page: &(impl Template + Sync),
    ) -> Outcome {
        self.guest.send(status, Some(self.frame(section).await), title, page.render())
    }

    /// Like [`Guest::explain`], with the signed-in layout.
    pub(super) async fn explain(&self, problem: Problem) -> Outcome {
        self.guest.send_error(Some(self.frame("").await), problem)
    }

    async fn frame<'a>(&'a self, section: &'a str) -> Frame<'a> {
        // A failure to count for the menu badge must not block the way to the freeze page.
        let quorums = quorum::open(self).await.unwrap_or_default();
        let quorums = quorums.iter().filter(|quorum| quorum.asks_me).count();
        let requests = self.calls.waiting_requests();
        let requests = requests.iter().filter(|record| self.is_asked(&record.status)).count();
        Frame {
            section,
            person: &self.me.person,
            csrf: sessions::csrf_token(&self.session),
            maybe_copied: self.me.maybe_copied,
            suspended: self.me.suspended,
            waiting: requests.saturating_add(quorums),
            freeze: self.calls.freeze_state(),
        }
    }
}
