//! Compiles only while the Rust API of the releases is intact. The API of 46a0901 includes those of
//! the earlier releases, and the later ones added nothing to it.

// The record repeats the released signatures, whatever a lint thinks of them.
#[allow(warnings, clippy::all)]
mod released {
    include!("releases/api-46a0901.rs");
}
