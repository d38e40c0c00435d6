//! Tests of the wallet, PSBT and descriptor methods.

mod basics;
mod building;
mod changes;
mod clients;
mod descriptors;
mod events;
mod fate;
mod history;
mod idempotency;
mod index;
mod joinpsbts;
mod keys;
mod names;
mod options;
mod random;
mod rebroadcast;
mod safety;
mod simulate;
mod spending;
mod states;
mod sync;
mod tags;
