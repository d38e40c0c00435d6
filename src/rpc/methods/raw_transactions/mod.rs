//! The "Rawtransactions" methods, including PSBTs.

pub(crate) mod create;
pub(crate) mod packages;
pub(crate) mod psbt;
pub(crate) mod psbt_descriptors;
pub(crate) mod psbt_inspect;
pub(crate) mod relay;
pub(crate) mod sign;

use crate::schema::method::AnyMethod;

pub(crate) static METHODS: &[&AnyMethod] = &[
    &psbt_inspect::ANALYZEPSBT,
    &psbt::COMBINEPSBT,
    &psbt::CONVERTTOPSBT,
    &psbt::CREATEPSBT,
    &psbt_inspect::DECODEPSBT,
    &psbt_descriptors::DESCRIPTORPROCESSPSBT,
    &psbt::FINALIZEPSBT,
    &psbt::JOINPSBTS,
    &sign::SIGNRAWTRANSACTIONWITHKEY,
    &psbt_descriptors::UTXOUPDATEPSBT,
];
