//! Conversions between JSON and amounts, blocks, transactions, scripts and descriptors.

pub(crate) mod amount;
pub(crate) mod core_types;
pub(crate) mod lazy_list;
pub(crate) mod raw_transaction;
pub(crate) mod scan_objects;
pub(crate) mod script_asm;
