//! The pages' stylesheets, scripts and icon, embedded in the binary.

use std::sync::Arc;

use axum::Router;
use axum::http::HeaderMap;
use axum::routing::get;

use crate::site::Site;

const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

macro_rules! asset {
    ($path:literal, $kind:expr) => {
        ($path, $kind, include_str!(concat!("../assets", $path)))
    };
}

/// Each asset's path, content type and text.
const ASSETS: [(&str, &str, &str); 7] = [
    asset!("/style.css", CSS),
    asset!("/live.js", SCRIPT),
    asset!("/icon.svg", "image/svg+xml"),
    asset!("/shared/theme.css", CSS),
    asset!("/shared/block-tree.css", CSS),
    asset!("/shared/block-tree.js", SCRIPT),
    asset!("/shared/tree-layout.js", SCRIPT),
];

pub(super) fn routes() -> Router<Arc<Site>> {
    let assets = ASSETS.into_iter();
    assets.fold(Router::new(), |router, (path, kind, text)| {
        router.route(
            path,
            get(move |headers: HeaderMap| async move { quarry_http::asset(&headers, kind, text) }),
        )
    })
}
