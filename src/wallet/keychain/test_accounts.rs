//! The test accounts that `up --fund` pays on regtest. Their keys are public.

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::SecretKey;

use super::hd::{AccountKey, Branch};
use super::mnemonic::Entropy;

/// The recovery phrase of the test accounts. Anvil and Hardhat use the same one.
pub const TEST_PHRASE: &str = "test test test test test test test test test test test junk";

/// Maximum number of test accounts. All get a full block subsidy on a new regtest chain.
pub const MAX_TEST_ACCOUNTS: u32 = 100;

/// Returns the first `count` keys on a branch of the test phrase's regtest account.
pub fn test_keys(branch: Branch, count: u32) -> Vec<SecretKey> {
    let seed = Entropy::from_phrase(TEST_PHRASE).expect("the phrase is valid").seed();
    let coin_type = ChainSpec::regtest().coin_type;
    let account = AccountKey::derive(&seed, coin_type).expect("the test account has a key");
    (0..count)
        .map(|index| account.secret_key(branch, index).expect("only one index in 2^127 has no key"))
        .collect()
}
