//! Method and parameter definitions, argument binding, and the documentation generated from them.

pub(crate) mod arguments;
pub(crate) mod call;
pub(crate) mod core_methods;
pub(crate) mod method;
pub(crate) mod openrpc;
pub(crate) mod outline;
pub(crate) mod output;
pub(crate) mod param;
pub(crate) mod reference;
