//! The macros of `tracing`, with targets that do not depend on the division into crates.
//!
//! A line from `quarry_node::network` has the target `quarry::network`, and a line from
//! `quarry_sim::report` has `quarry::lab::report`. Users' log filters name those paths, so a module
//! that has moved also keeps its target.

const NETWORK: &str = "quarry_node::network::";
/// Prefixes of paths below [`NETWORK`], and the released prefixes that their targets have instead.
/// The first match applies.
const MOVED: [(&str, &str); 17] = [
    ("context", "service::context"),
    ("diagnosis::", "service::"),
    ("diagnosis", "service::diagnosis"),
    ("discovery::driver::peers_file", "discovery::peers_file"),
    ("discovery::driver::", "service::"),
    ("discovery::driver", "service::discovery"),
    ("peers::driver::", "service::"),
    ("relay::driver::block_validation", "service::validation"),
    ("relay::driver::blocks", "service::gossip"),
    ("relay::driver::liveness", "service::gossip"),
    ("relay::driver::transactions", "service::gossip"),
    ("relay::driver::", "service::"),
    ("relay::driver", "service::gossip"),
    ("relay::", ""),
    ("req_resp::driver", "service::serving"),
    ("sync::driver::", "service::"),
    ("sync::driver", "service::sync"),
];

const fn strip_prefix<'a>(text: &'a str, prefix: &str) -> Option<&'a str> {
    match text.split_at_checked(prefix.len()) {
        Some((head, rest)) if head.eq_ignore_ascii_case(prefix) => Some(rest),
        _ => None,
    }
}

/// A module's log target, computed at compile time.
pub struct Target {
    bytes: [u8; 96],
    len: usize,
}

impl Target {
    /// Replaces the crate's name, and a path that has moved, in the result of `module_path!`.
    pub const fn of(module: &str) -> Self {
        let mut row = 0;
        while row < MOVED.len()
            && let Some(path) = strip_prefix(module, NETWORK)
        {
            if let Some(rest) = strip_prefix(path, MOVED[row].0) {
                return Self::new("quarry::network::").join(MOVED[row].1).join(rest);
            }
            row += 1;
        }
        let (prefix, krate) = match module.as_bytes().split_at("quarry_".len()).1 {
            [b'l', b'a', b'b', ..] => ("quarry::lab", "quarry_lab"),
            [b's', b'i', b'm', ..] => ("quarry::lab", "quarry_sim"),
            [b'c', b'o', b'r', b'e', ..] => ("quarry", "quarry_core"),
            [b'n', b'o', b'd', b'e', ..] => ("quarry", "quarry_node"),
            _ => panic!("this crate has no log target"),
        };
        Self::new(prefix).join(module.split_at(krate.len()).1)
    }

    const fn new(text: &str) -> Self {
        let (bytes, len) = ([0; _], 0);
        Self { bytes, len }.join(text)
    }

    const fn join(mut self, text: &str) -> Self {
        let free = self.bytes.split_at_mut(self.len).1;
        free.split_at_mut(text.len())
            .0
            .copy_from_slice(text.as_bytes());
        self.len += text.len();
        self
    }

    /// The target as text.
    pub const fn as_str(&self) -> &str {
        match str::from_utf8(self.bytes.split_at(self.len).0) {
            Ok(text) => text,
            Err(_) => panic!("two joined strings are UTF-8"),
        }
    }
}

/// Calls a macro of `tracing` with the current module's target.
#[doc(hidden)]
#[macro_export]
macro_rules! log_with {
    ($name:ident $($arguments:tt)+) => {{
        const LOG_TARGET: &str = const { $crate::util::log::Target::of(module_path!()) }.as_str();
        tracing::$name!(target: LOG_TARGET, $($arguments)+)
    }};
}

/// Like `tracing::debug!`.
#[macro_export]
macro_rules! log_debug {
    ($($arguments:tt)+) => { $crate::log_with!(debug $($arguments)+) };
}

/// Like `tracing::info!`.
#[macro_export]
macro_rules! log_info {
    ($($arguments:tt)+) => { $crate::log_with!(info $($arguments)+) };
}

/// Like `tracing::warn!`.
#[macro_export]
macro_rules! log_warn {
    ($($arguments:tt)+) => { $crate::log_with!(warn $($arguments)+) };
}

/// Like `tracing::error!`.
#[macro_export]
macro_rules! log_error {
    ($($arguments:tt)+) => { $crate::log_with!(error $($arguments)+) };
}

/// Like `tracing::info_span!`.
#[macro_export]
macro_rules! log_info_span {
    ($($arguments:tt)+) => { $crate::log_with!(info_span $($arguments)+) };
}

pub use crate::{
    log_debug as debug, log_error as error, log_info as info, log_info_span as info_span,
    log_warn as warn,
};

#[cfg(test)]
mod tests {
    use super::Target;

    #[test]
    fn each_crate_logs_under_its_released_path() {
        for (module, target) in [
            ("quarry_core::os::threads", "quarry::os::threads"),
            ("quarry_node::network", "quarry::network"),
            ("quarry_sim::report", "quarry::lab::report"),
            ("quarry_lab", "quarry::lab"),
        ] {
            assert_eq!(Target::of(module).as_str(), target);
        }
    }
}
