//! The HTTP routes of the chat, and its page.

use axum::Router;
use axum::http::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS};
use axum::routing::get;
use casty::prelude::*;
use casty_http::{Api, Auth, RouteError, Routes};

use crate::room::{AskAssistant, GetActivity, Heartbeat, Room, Say, Since, StopAnswer};

/// The path, content type and text of each file of the page.
const FILES: [(&str, &str, &str); 4] = [
    ("/", "text/html; charset=utf-8", include_str!("../page/index.html")),
    ("/page.css", "text/css; charset=utf-8", include_str!("../page/page.css")),
    ("/page.js", "text/javascript; charset=utf-8", include_str!("../page/page.js")),
    ("/room.js", "text/javascript; charset=utf-8", include_str!("../page/room.js")),
];

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// Returns the page and the routes that it calls. There is no login, so serve them only on this machine.
///
/// # Errors
///
/// Fails if a route cannot work.
pub fn site(rooms: &Entities<Room>) -> Result<Router, RouteError> {
    let routes = Routes::new(rooms)
        .follow("lines", |from| Since { from })
        .subscribe::<GetActivity>("activity")
        .post::<Heartbeat>("heartbeat")
        .post::<Say>("say")
        .require_key()
        .post::<AskAssistant>("ask")
        .require_key()
        .post::<StopAnswer>("stop");
    let api = Api::new(Auth::none()).add(routes).check()?;

    let mut router = Router::new().fallback_service(api);
    for (path, content_type, text) in FILES {
        let headers = [
            (CONTENT_TYPE, content_type),
            (CONTENT_SECURITY_POLICY, POLICY),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
            (CACHE_CONTROL, "no-cache"),
        ];
        router = router.route(path, get((headers, text)));
    }
    Ok(router)
}
