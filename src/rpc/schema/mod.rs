//! Method and parameter definitions, argument binding, and the documentation generated from them.

pub(crate) mod arguments;
pub(crate) mod core_methods;
pub(crate) mod method;
pub(crate) mod openrpc;
pub(crate) mod param;
pub(crate) mod reference;
pub(crate) mod result;
