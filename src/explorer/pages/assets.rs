//! The pages' stylesheets, scripts and icon, embedded in the binary.

use std::sync::Arc;

use axum::Router;
use axum::http::HeaderMap;
use axum::routing::get;

use crate::site::Site;

const CSS: &str = "text/css; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";

struct Asset {
    path: &'static str,
    content_type: &'static str,
    text: &'static str,
}

/// Embeds the file at `$path` in the `assets` directory.
macro_rules! asset {
    ($path:literal, $content_type:expr) => {
        Asset {
            path: $path,
            content_type: $content_type,
            text: include_str!(concat!("../assets", $path)),
        }
    };
}

const ASSETS: [Asset; 8] = [
    asset!("/style.css", CSS),
    asset!("/live.js", SCRIPT),
    asset!("/copy.js", SCRIPT),
    asset!("/icon.svg", "image/svg+xml"),
    asset!("/shared/theme.css", CSS),
    asset!("/shared/block-tree.css", CSS),
    asset!("/shared/block-tree.js", SCRIPT),
    asset!("/shared/tree-layout.js", SCRIPT),
];

pub(super) fn routes() -> Router<Arc<Site>> {
    let mut router = Router::new();
    for Asset { path, content_type, text } in ASSETS {
        let serve = move |headers: HeaderMap| async move {
            quarry_http::asset(&headers, content_type, text)
        };
        router = router.route(path, get(serve));
    }
    router
}
