//! The macros of `tracing`, with targets that do not depend on the division into crates.
//!
//! A line from `quarry_network::sync` has the target `quarry::network::sync`, and a line from
//! `quarry_sim::report` has `quarry::lab::report`. Users' log filters name those paths.

/// The start of a module's path, and what replaces it in the target. The first match applies.
const PREFIXES: [(&str, &str); 8] = [
    ("quarry_chain::events", "quarry::events"),
    ("quarry_chain::storage", "quarry::storage"),
    ("quarry_network::wire", "quarry::wire"),
    ("quarry_wallet::service", "quarry::wallet_service"),
    ("quarry_wallet::snapshot", "quarry::snapshot"),
    ("quarry_core", "quarry"),
    ("quarry_sim", "quarry::lab"),
    ("quarry_", "quarry::"),
];

/// Maximum length of a target in bytes. A longer one fails to compile.
const MAX_TARGET_LEN: usize = 96;

/// A module's log target, computed at compile time.
pub struct Target {
    bytes: [u8; MAX_TARGET_LEN],
    len: usize,
}

impl Target {
    /// Returns the target for the result of `module_path!`.
    pub const fn of(module: &str) -> Self {
        let mut row = 0;
        while row < PREFIXES.len() {
            let (prefix, replacement) = PREFIXES[row];
            // `strip_prefix` and `==` are not available in a `const fn`.
            if let Some((start, rest)) = module.split_at_checked(prefix.len())
                && start.eq_ignore_ascii_case(prefix)
            {
                return Self::new(replacement).join(rest);
            }
            row += 1;
        }
        panic!("this crate has no log target")
    }

    const fn new(text: &str) -> Self {
        Self { bytes: [0; MAX_TARGET_LEN], len: 0 }.join(text)
    }

    const fn join(mut self, text: &str) -> Self {
        let (_, unused) = self.bytes.split_at_mut(self.len);
        let (destination, _) = unused.split_at_mut(text.len());
        destination.copy_from_slice(text.as_bytes());
        self.len += text.len();
        self
    }

    /// The target as text.
    pub const fn as_str(&self) -> &str {
        let (used, _) = self.bytes.split_at(self.len);
        match str::from_utf8(used) {
            Ok(text) => text,
            Err(_) => panic!("two joined strings are UTF-8"),
        }
    }
}

/// Calls a macro of `tracing` with the current module's target.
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
    fn target_replaces_the_name_of_the_crate() {
        for (module, target) in [
            ("quarry_core::os::threads", "quarry::os::threads"),
            ("quarry_network::sync", "quarry::network::sync"),
            ("quarry_network::wire::gossip", "quarry::wire::gossip"),
            ("quarry_chain::storage::store", "quarry::storage::store"),
            ("quarry_wallet::service", "quarry::wallet_service"),
            ("quarry_wallet::persist", "quarry::wallet::persist"),
            ("quarry_node::start", "quarry::node::start"),
            ("quarry_sim::report", "quarry::lab::report"),
            ("quarry_lab", "quarry::lab"),
        ] {
            assert_eq!(Target::of(module).as_str(), target);
        }
    }
}
