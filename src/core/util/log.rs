//! The macros of `tracing`, with targets that do not depend on the division into crates.
//!
//! A line from `quarry_node::network` has the target `quarry::network`, and a line from
//! `quarry_sim::report` has `quarry::lab::report`. Users' log filters name those paths.

/// A module's log target, computed at compile time.
pub struct Target {
    bytes: [u8; 96],
    len: usize,
}

impl Target {
    /// Replaces the crate's name in the result of `module_path!`.
    pub const fn of(module: &str) -> Self {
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
            (
                "quarry_node::network::sync::driver",
                "quarry::network::sync::driver",
            ),
            ("quarry_sim::report", "quarry::lab::report"),
            ("quarry_lab", "quarry::lab"),
        ] {
            assert_eq!(Target::of(module).as_str(), target);
        }
    }
}
