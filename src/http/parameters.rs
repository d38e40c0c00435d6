//! Query parameters. Most routes ignore those that they do not know. A route with a filter, a cursor
//! or a limit rejects them, because a client that has misspelled one would get a wrong result.

use axum::http::{HeaderMap, Uri};
use quarry_core::util::input::excerpt;

/// The parameter that `EventSource` polyfills send instead of the header `Last-Event-ID`.
pub const LAST_EVENT_ID: &str = "lastEventId";

/// The usual names of a parameter whose only purpose is to make a URL unique, besides those with the
/// word "cache". They are written without underscores, so jQuery's `_` is the empty name.
const CACHE_BUSTERS: [&str; 13] =
    ["", "bust", "cb", "dc", "nonce", "r", "rand", "random", "rnd", "t", "timestamp", "ts", "v"];

/// Returns the decoded names and values of the query.
pub fn query_parameters(uri: &Uri) -> Vec<(String, String)> {
    serde_urlencoded::from_str(uri.query().unwrap_or_default()).unwrap_or_default()
}

/// Checks that each query parameter is among the `known` ones, or is a cache buster.
///
/// # Errors
/// Returns a message about the first other parameter.
pub fn check_parameters(uri: &Uri, known: &[&str]) -> Result<(), String> {
    for (name, _) in query_parameters(uri) {
        if !known.contains(&name.as_str()) && !is_cache_buster(&name) {
            let name = excerpt(&name);
            let known = known.join(", ");
            return Err(format!("unknown query parameter '{name}': this route has {known}"));
        }
    }
    Ok(())
}

fn is_cache_buster(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('_', "");
    // `?1798761600000` is a name without a value.
    let is_number = name.parse::<f64>().is_ok();
    is_number || name.contains("cache") || CACHE_BUSTERS.contains(&name.as_str())
}

/// Returns the ID of the last server-sent event that a reconnecting client has received.
pub fn last_event_id(uri: &Uri, headers: &HeaderMap) -> Option<String> {
    let header = headers.get("last-event-id");
    let header = header.map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    let parameter = query_parameters(uri).into_iter().find(|(name, _)| name == LAST_EVENT_ID);
    // Some clients send an empty ID until they have received an event.
    header.into_iter().chain(parameter.map(|(_, id)| id)).find(|id| !id.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn uri(query: &str) -> Uri {
        format!("/events?{query}").parse().unwrap()
    }

    #[test]
    fn cache_buster_is_no_unknown_parameter() {
        for query in [
            "",
            "from=1&",
            "_=1798761600000",
            "from=1&_t=1",
            "r=0.37",
            "_dc=1&bust=1&nonce=a",
            "noCache=true",
            "cache_bust=a1",
            "1798761600000",
            "0.37",
        ] {
            assert_eq!(check_parameters(&uri(query), &["from"]), Ok(()), "{query}");
        }
    }

    #[test]
    fn misspelled_or_missing_filter_is_an_error() {
        for name in ["form", "From", "_from", "since", "type", "height"] {
            let checked = check_parameters(&uri(&format!("_=1&{name}=5")), &["from", "recent"]);
            let message = format!("unknown query parameter '{name}': this route has from, recent");
            assert_eq!(checked, Err(message));
        }
    }

    #[test]
    fn last_event_id_comes_from_the_header_or_else_from_the_query() {
        for (header, query, expected) in [
            (Some("a-2"), "lastEventId=a-1", Some("a-2")),
            (Some(""), "lastEventId=a%2D1", Some("a-1")),
            (None, "from=0&lastEventId=a-1", Some("a-1")),
            (None, "lastEventId=", None),
        ] {
            let mut headers = HeaderMap::new();
            if let Some(id) = header {
                headers.insert("last-event-id", id.parse().unwrap());
            }
            assert_eq!(last_event_id(&uri(query), &headers).as_deref(), expected, "{query}");
        }
    }
}
