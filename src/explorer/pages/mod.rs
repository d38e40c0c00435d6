//! The explorer's HTML pages, one module per route, and their shared helpers.

mod address;
mod block;
mod blocks;
mod error;
mod fork_tree;
mod home;
mod layout;
mod search;
mod transaction;

pub(super) use address::address;
pub(super) use block::block;
pub(super) use blocks::blocks;
pub(super) use error::{render_error, unknown};
pub(super) use home::home;
pub(super) use search::search;
pub(super) use transaction::transaction;
