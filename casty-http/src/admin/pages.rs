//! The routes outside of the JSON interface: probes, metrics, and the files of the console.

use axum::extract::OriginalUri;
use axum::response::{IntoResponse, Redirect, Response};
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS};
use http::request::Parts;

use super::call::{Answer, Call, blocking};
use crate::console::{ASSETS, PAGE};
use crate::problem::{Kind, Problem};

/// The page loads only its own files, and no other page may frame it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub(super) async fn live(call: Call) -> Answer {
    Ok(probe(call.monitor.is_alive(), "the node has ended; restart its process"))
}

pub(super) async fn ready(call: Call) -> Answer {
    if !call.config.is_ready || !call.monitor.is_serving() {
        return Ok(probe(false, "the node starts, leaves or stops"));
    }
    Ok(probe(!call.monitor.is_cut_off(), "the node is cut off from its cluster; check the network"))
}

pub(super) async fn metrics(call: Call) -> Answer {
    let Some(render) = call.config.render.clone() else {
        let detail = "cannot find metrics: the program has its own recorder; see `Admin::metrics`";
        return Err(Problem::new(Kind::NotFound, detail));
    };
    let text = blocking(move || render()).await?;
    Ok(([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response())
}

pub(super) async fn console(call: Call) -> Answer {
    Ok(add_slash(&call.head).unwrap_or_else(|| file("text/html; charset=utf-8", PAGE)))
}

pub(super) async fn asset(call: Call) -> Answer {
    let (content_type, text) = find_asset(call.head.uri.path()).ok_or_else(unknown_path)?;
    Ok(file(content_type, text))
}

/// Returns the content type and the text of the console's file at this path.
pub(super) fn find_asset(path: &str) -> Option<(&'static str, &'static str)> {
    let wanted = path.strip_prefix("/assets/")?;
    ASSETS.iter().find(|(name, ..)| *name == wanted).map(|&(_, content_type, text)| (content_type, text))
}

pub(super) fn unknown_path() -> Problem {
    Problem::new(Kind::NotFound, "cannot find the path: it is unknown; `/` has the console")
}

fn probe(passes: bool, otherwise: &str) -> Response {
    let (status, text) = if passes { (StatusCode::OK, "ok") } else { (StatusCode::SERVICE_UNAVAILABLE, otherwise) };
    (status, [(CACHE_CONTROL, "no-store")], format!("{text}\n")).into_response()
}

fn file(content_type: &'static str, text: &'static str) -> Response {
    let headers = [
        (CONTENT_TYPE, content_type),
        (CONTENT_SECURITY_POLICY, POLICY),
        (CACHE_CONTROL, "no-cache"),
        (REFERRER_POLICY, "no-referrer"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    (headers, text).into_response()
}

/// Redirects `/admin` to `/admin/` in a router that nests the service, because the page has relative links.
fn add_slash(head: &Parts) -> Option<Response> {
    let OriginalUri(uri) = head.extensions.get()?;
    let last = uri.path().rsplit('/').next().filter(|last| !last.is_empty())?;
    Some(Redirect::temporary(&format!("./{last}/")).into_response())
}
