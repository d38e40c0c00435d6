//! Mines the genesis block of a new network.

use quarry_core::consensus::ChainSpec;
use quarry_core::sha256d::{NonceRange, NonceScanner};

/// Returns `spec`, whose parameters must be valid, with a nonce that solves its genesis block. The
/// timestamp advances whenever the nonces are exhausted.
pub fn mine_genesis(mut spec: ChainSpec) -> ChainSpec {
    let target = spec.pow_limit_target();
    let nonces = NonceRange { first: 0, count: u32::MAX };
    loop {
        // A chain spec has no field for the version of its genesis block.
        let scanner = NonceScanner::with_fixed_version(&spec.genesis_block().header, &target);
        if let Some(header) = scanner.run(nonces) {
            spec.genesis.nonce = header.nonce;
            return spec;
        }
        spec.genesis.time += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_nonce_of_the_dev_genesis_block() {
        let mut draft = ChainSpec::dev();
        draft.genesis.nonce = 0;
        assert_eq!(mine_genesis(draft), ChainSpec::dev());
    }
}
