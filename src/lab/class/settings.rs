//! What the teacher chooses when a class starts.

use std::str::FromStr;

use axum::http::Uri;

use crate::directory::ClassName;

/// The default number of seats.
pub const DEFAULT_SIZE: usize = 80;
/// The greatest number of seats. With the teacher's nodes and some removed students, a class of this
/// size reaches a lab's limit of nodes.
pub const MAX_SIZE: usize = 200;
/// The default number of students who may join from one IP address. It allows for a shared laptop.
const DEFAULT_PER_ADDRESS: usize = 4;

/// The command-line options of a class.
#[derive(Debug, Clone)]
pub struct ClassSettings {
    pub name: ClassName,
    /// The greatest number of students.
    pub size: usize,
    /// The URL at which students join, if it differs from the dashboard's own address.
    pub url: Option<PublicUrl>,
    /// The greatest number of students from one IP address, if the teacher has chosen it.
    pub per_address: Option<usize>,
}

impl ClassSettings {
    /// The greatest number of students from one IP address. A public URL has no default limit,
    /// because a proxy or Docker may give all students the same address.
    pub(crate) fn seats_per_address(&self) -> Option<usize> {
        match self.per_address {
            None if self.url.is_none() => Some(DEFAULT_PER_ADDRESS),
            chosen => chosen,
        }
    }
}

/// The URL at which students reach the dashboard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicUrl {
    /// The whole URL, with a trailing slash.
    pub(crate) base: String,
    pub host: String,
    /// The origin, as a browser sends it in the `Origin` header.
    pub(crate) origin: String,
}

impl FromStr for PublicUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || "expected a URL such as http://192.0.2.7:7660".to_owned();
        let text = text.trim();
        let implied_scheme = if text.contains("://") { "" } else { "http://" };
        let uri: Uri = format!("{implied_scheme}{text}").parse().map_err(|_| invalid())?;
        let Some(scheme @ ("http" | "https")) = uri.scheme_str() else {
            return Err(invalid());
        };
        let authority = uri.authority().ok_or_else(invalid)?;
        // `Uri` reports no port if the text after the colon is not a valid one.
        let has_bad_port = authority.port().is_none() && authority.as_str() != authority.host();
        if authority.host().is_empty() || has_bad_port || text.contains(['?', '#', '@']) {
            return Err(invalid());
        }

        let path = uri.path().trim_end_matches('/');
        // A teacher may paste the URL of the join page.
        let path = path.strip_suffix("/join").unwrap_or(path);
        let default_port = if scheme == "https" { ":443" } else { ":80" };
        let origin_authority = authority.as_str().trim_end_matches(default_port);
        Ok(Self {
            origin: format!("{scheme}://{origin_authority}").to_lowercase(),
            base: format!("{scheme}://{authority}{path}/"),
            host: authority.host().to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_url_is_read_in_the_forms_that_teachers_type() {
        for (text, base) in [
            ("192.0.2.7:7660", "http://192.0.2.7:7660/"),
            (" http://room.example/join/ ", "http://room.example/"),
            ("https://room.example/lab", "https://room.example/lab/"),
            ("http://[2001:db8::1]:80", "http://[2001:db8::1]:80/"),
        ] {
            assert_eq!(text.parse::<PublicUrl>().unwrap().base, base);
        }
        for text in ["", "http://:7660", "ftp://a", "a:port", "a/#token=1", "a b"] {
            assert!(text.parse::<PublicUrl>().is_err(), "{text}");
        }
    }
}
