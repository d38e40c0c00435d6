//! The node: its chain, mempool, miner, wallets, P2P network and servers.

#![warn(unreachable_pub)]

pub mod chain;
pub mod events;
pub mod explorer;
pub mod http;
pub mod mempool;
pub mod miner;
pub mod network;
pub mod node;
pub mod rpc;
pub mod snapshot;
pub mod storage;
pub mod wallet;
pub mod wallet_service;
pub mod wire;

/// Chooses the value of a limit. The `small` ones move data from memory to disk far sooner, so that
/// short chains take that path. Unit tests have them, and other tests set `QUARRY_TEST_LIMITS=small`.
fn limit<T>(shipped: T, small: T) -> T {
    static IS_SMALL: std::sync::LazyLock<bool> = std::sync::LazyLock::new(|| {
        cfg!(test) || std::env::var("QUARRY_TEST_LIMITS").is_ok_and(|it| it == "small")
    });
    if *IS_SMALL { small } else { shipped }
}

/// Returns `sample` under `make test`, and `whole` in every other run, as `test_support` does.
#[cfg(test)]
fn sized<T>(sample: T, whole: T) -> T {
    let is_sample = std::env::var("QUARRY_TEST_SIZE").is_ok_and(|size| size == "sample");
    if is_sample { sample } else { whole }
}
