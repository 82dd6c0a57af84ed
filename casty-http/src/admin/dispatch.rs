//! Checks and records a request as the table of routes says, and passes it to its handler.

use std::sync::Arc;

use http::Method;
use http::request::Parts;

use super::Shared;
use super::access::Needs;
use super::audit::{Audit, Request};
use super::call::{Answer, Call, to_the_end};
use super::pages::unknown_path;
use super::routes::{Input, Route};
use crate::body::{invalid, read_json, read_lines};
use crate::problem::{Kind, Problem};
use crate::tokens::Role;

impl Shared {
    pub(super) async fn respond(self: Arc<Self>, head: Parts, body: axum::body::Body) -> Answer {
        let route = Route::of(head.uri.path()).ok_or_else(unknown_path)?;
        let method = if head.method == Method::HEAD { Method::GET } else { head.method.clone() };
        if method != route.method {
            let detail = format!("cannot use this method: the path has another; use {}", route.method);
            return Ok(Problem::new(Kind::MethodNotAllowed, detail).allowing(std::slice::from_ref(&route.method)));
        }

        let config = self.config.read().clone();
        let needed = route.needs.role(config.metrics_need_token);
        let holder = match needed {
            Some(needed) => Some(config.access.admit(&head, needed, route.needs == Needs::AnyExportRole).await?),
            None => None,
        };

        let body = match route.input {
            Input::Query => Vec::new(),
            Input::Json => read_json(&head.headers, body, &self.budget).await?,
            Input::Lines(bytes_max) => read_lines(&head.headers, body, &self.budget, bytes_max).await?,
        };
        let call = Call {
            head,
            body: body.into(),
            role: holder.as_ref().map(|holder| holder.role),
            operator: holder.map(|holder| holder.name).unwrap_or_default(),
            audit: Audit::default(),
            permit: None,
            monitor: self.monitor.clone(),
            config,
            mirror_waits: self.mirror_waits.clone(),
        };

        // Probes and health checks are frequent and must pass on a busy node, so they are neither limited nor logged.
        if route.method == Method::GET && needed <= Some(Role::View) {
            return route.handler.handle(call).await;
        }
        self.handle_logged(route, call).await
    }

    /// Runs a request within the limit of concurrent ones, and writes it to the log and the audit record.
    async fn handle_logged(&self, route: &'static Route, mut call: Call) -> Answer {
        let busy = |_| Problem::new(Kind::Unavailable, "cannot begin the request: too many others run; try again");
        call.permit = Some(self.requests.clone().try_acquire_owned().map_err(busy)?);

        // JSON lines may have hidden values, so only their query is logged.
        let has_json = matches!(route.input, Input::Json);
        if has_json && call.body.trim_ascii_start().starts_with(b"[") {
            // serde would take the arguments by their position, and the audit record would lack their names.
            return Err(invalid("the body", "it is an array", "send an object"));
        }
        let request = Request::new(call.operator.clone(), &call.head, call.body.clone(), has_json, route.audited)?;
        request.log(route.path);
        if !request.is_change() {
            return route.handler.handle(call).await;
        }

        to_the_end(None, async move {
            let audit = request.begin(&call.monitor, &call.config).await?;
            call.audit = audit.clone();
            let answer = route.handler.handle(call).await;
            let problem = answer.as_ref().err().map(|problem| problem.kind);
            audit.end(problem).await;
            answer
        })
        .await
    }
}
