//! Tests of a wallet that several networks share.

use std::collections::HashSet;

use quarry_core::primitives::{ChainId, PubkeyHash};

use super::super::{Branch, LOOKAHEAD, Wallet};
use super::{COIN_TYPE, cheap, no_data_dir, plain, temp_wallet_path};

const DEV: ChainId = ChainId::from_bytes([1; 32]);
const REGTEST: ChainId = ChainId::from_bytes([2; 32]);

fn draw(wallet: &mut Wallet, chain: ChainId, branch: Branch, count: u32) -> Vec<PubkeyHash> {
    let one = |_| wallet.new_address(chain, COIN_TYPE, branch).unwrap();
    (0..count).map(one).collect()
}

#[test]
fn networks_share_addresses_only_beyond_a_hundred() {
    let (_dir, mut wallet) = plain();
    // Every network mines to the first address.
    draw(&mut wallet, REGTEST, Branch::External, 1);
    let mut regtest = draw(&mut wallet, REGTEST, Branch::External, 100);
    let first = draw(&mut wallet, DEV, Branch::External, 1)[0];
    assert!(!regtest.contains(&first));
    regtest.extend(draw(&mut wallet, REGTEST, Branch::External, 1));
    // A rewrite of the journal, and another process, keep the draws.
    wallet.roll_back(&REGTEST, None, true).unwrap();
    let mut wallet = Wallet::open(wallet.path()).unwrap();
    let next = draw(&mut wallet, DEV, Branch::External, 2);
    assert_eq!(next[0], regtest[100]);
    assert!(!regtest.contains(&next[1]) && next[1] != first);
}

#[test]
fn phrase_finds_each_address_of_a_network_however_many_another_has_drawn() {
    let (_dir, mut wallet) = plain();
    let mut paid = HashSet::new();
    for branch in [Branch::External, Branch::Change] {
        for _ in 0..2 {
            draw(&mut wallet, REGTEST, branch, LOOKAHEAD + 1);
            paid.extend(draw(&mut wallet, DEV, branch, 2));
        }
    }
    assert_eq!(paid.len(), 8, "no network draws an address twice");
    let ((_other_dir, path), phrase) = (temp_wallet_path(), wallet.recovery_phrase().unwrap());
    let mut restored = Wallet::restore(path, no_data_dir(), &phrase, None, cheap()).unwrap();
    let is_paid = |hash: &PubkeyHash| paid.contains(hash);
    restored.ensure_account(COIN_TYPE).unwrap();
    restored.discover(COIN_TYPE, LOOKAHEAD, is_paid).unwrap();
    assert!(paid.iter().all(|hash| restored.owns(hash)));
}

#[test]
fn label_keeps_an_address_on_its_network() {
    let (_dir, mut wallet) = plain();
    let dev = draw(&mut wallet, DEV, Branch::External, 103);
    wallet.set_label(&dev[101..102], "customer").unwrap();
    let labelled = wallet.new_labelled_address(REGTEST, COIN_TYPE).unwrap();
    let regtest = draw(&mut wallet, REGTEST, Branch::External, 2);
    assert_eq!(regtest[0], dev[102]);
    assert!(!dev.contains(&labelled) && !dev.contains(&regtest[1]));
}
