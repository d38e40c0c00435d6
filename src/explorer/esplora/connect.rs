//! `GET /connect`, which is not part of Esplora: the data of the page `/connect`.

use std::sync::Arc;

use axum::extract::{Request, State};

use super::ApiResult;
use super::json::json;
use crate::connect::Connection;
use crate::site::Site;
use crate::visitor::Visitor;

pub(super) async fn connect(State(site): State<Arc<Site>>, request: Request) -> ApiResult {
    let visitor = Visitor::of(&site.hosts, &request);
    json(Connection::new(&site, &request, visitor.as_ref()))
}
