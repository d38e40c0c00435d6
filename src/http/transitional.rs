//! Deprecated aliases of renamed test helpers.

#[doc(hidden)]
#[deprecated(note = "renamed to `Response`")]
pub(crate) use super::testing::Response as Answer;
