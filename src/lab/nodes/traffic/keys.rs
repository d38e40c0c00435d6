//! The key of each node's traffic wallet.
//!
//! The lab holds these keys, because a second wallet inside the node would make its RPC ask for a
//! wallet name. The keys depend only on the node numbers, so the coins outlast a restart, and anyone
//! can spend them.

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::{Address, SecretKey};
use quarry_core::primitives::sha256;

/// Returns the key and the address of a node's traffic wallet.
pub(crate) fn derive(node: usize, spec: &ChainSpec) -> (SecretKey, Address) {
    let secret = sha256(format!("Quarry lab traffic wallet {node}").as_bytes());
    let key = SecretKey::from_bytes(&secret).expect("these hashes are below the group order");
    let address = Address::new(key.public_key().pubkey_hash(), spec.address_version);
    (key, address)
}
