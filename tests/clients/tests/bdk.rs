//! A BDK wallet with a `pkh(…)` descriptor syncs over RPC, builds and signs its own transactions,
//! and broadcasts them through the node. After a restore, it needs the remedies of `docs/development.md`.

use std::sync::Arc;

use bdk_bitcoind_rpc::Emitter;
use bdk_bitcoind_rpc::bitcoincore_rpc::{Auth, Client, RpcApi};
use bdk_esplora::EsploraExt;
use bdk_esplora::esplora_client::Builder;
use bdk_wallet::bitcoin::bip32::Xpriv;
use bdk_wallet::bitcoin::{Amount, FeeRate, Network};
use bdk_wallet::{KeychainKind, SignOptions, Wallet};
use quarry_clients::Node;
use serde_json::{Value, json};

/// Coinbase maturity, in blocks.
const MATURITY: u64 = 100;

fn wallet(seed: u8) -> Wallet {
    let master = Xpriv::new_master(Network::Regtest, &[seed; 32]).expect("a seed of 32 bytes");
    let descriptor = |chain: u8| format!("pkh({master}/44h/1h/0h/{chain}/*)");
    Wallet::create(descriptor(0), descriptor(1))
        .network(Network::Regtest)
        .create_wallet_no_persist()
        .expect("a descriptor of this network")
}

fn connect(node: &Node) -> Arc<Client> {
    let url = format!("http://{}", node.address());
    let client = Client::new(&url, Auth::CookieFile(node.cookie_file()));
    Arc::new(client.expect("the cookie is readable"))
}

/// Applies all blocks and mempool transactions that the wallet has not seen yet.
fn sync(wallet: &mut Wallet, client: &Arc<Client>) {
    let tip = wallet.latest_checkpoint();
    let unconfirmed = wallet.transactions().filter(|tx| tx.chain_position.is_unconfirmed());
    let mut emitter = Emitter::new(Arc::clone(client), tip, 0, unconfirmed);
    while let Some(event) = emitter.next_block().expect("blocks are emitted") {
        let connected_to = event.connected_to();
        wallet
            .apply_block_connected_to(&event.block, event.block_height(), connected_to)
            .expect("blocks connect");
    }
    let mempool = emitter.mempool().expect("the mempool is emitted");
    wallet.apply_unconfirmed_txs(mempool.update);
    wallet.apply_evicted_txs(mempool.evicted);
}

#[test]
#[expect(deprecated, reason = "existing applications still sign through this deprecated BDK API")]
fn bdk_wallet_syncs_sends_and_receives() {
    let node = Node::start();
    let client = connect(&node);
    let (mut alice, mut bob) = (wallet(1), wallet(2));

    let reward = alice.reveal_next_address(KeychainKind::External).address;
    client.generate_to_address(MATURITY, &reward).expect("generatetoaddress");
    sync(&mut alice, &client);
    let balance = alice.balance();
    assert_eq!(balance.confirmed, Amount::from_int_btc(50));
    assert_eq!(balance.immature, Amount::from_int_btc(50) * (MATURITY - 1));

    let to = bob.reveal_next_address(KeychainKind::External).address;
    let amount = Amount::from_btc(12.5).expect("an amount");
    let rate = FeeRate::from_sat_per_vb(5).expect("a fee rate");
    let mut builder = alice.build_tx();
    builder.add_recipient(to.script_pubkey(), amount).fee_rate(rate);
    let mut psbt = builder.finish().expect("the wallet has enough funds");
    let finished = alice.sign(&mut psbt, SignOptions::default()).expect("the wallet has the keys");
    assert!(finished, "every input is signed");
    let fee = psbt.fee().expect("the inputs are known");
    let tx = psbt.extract_tx().expect("the fee is sensible");
    let txid = client.send_raw_transaction(&tx).expect("sendrawtransaction");
    assert_eq!(txid, tx.compute_txid());

    // Both wallets see the unconfirmed transaction.
    sync(&mut alice, &client);
    sync(&mut bob, &client);
    assert_eq!(bob.balance().untrusted_pending, amount);
    let rest = Amount::from_int_btc(50) - amount - fee;
    assert_eq!(alice.balance().trusted_pending, rest);

    // Both see it confirm, in a block that pays its fee to the miner.
    client.generate_to_address(1, &to).expect("generatetoaddress");
    sync(&mut alice, &client);
    sync(&mut bob, &client);
    assert_eq!(bob.balance().confirmed, amount);
    assert_eq!(bob.balance().immature, Amount::from_int_btc(50) + fee);
    // One more coinbase of Alice's has matured.
    assert_eq!(alice.balance().confirmed, rest + Amount::from_int_btc(50));

    // A reorg returns the transaction to the mempool, and the next block confirms it again.
    let tip = client.get_best_block_hash().expect("getbestblockhash");
    client.invalidate_block(&tip).expect("invalidateblock");
    client.generate_to_address(1, &reward).expect("generatetoaddress");
    sync(&mut bob, &client);
    assert_eq!(bob.balance().confirmed, amount, "mined again");
    assert_eq!(bob.balance().immature, Amount::ZERO);
}

/// Checks that a wallet ignores a restore, and that a new wallet or a higher chain is the remedy.
fn check_restore(node: &Node, sync: impl Fn(&mut Wallet)) {
    let client = connect(node);
    let call = |method, params: &[Value]| client.call::<Value>(method, params).expect(method);
    let height = || client.get_block_count().expect("getblockcount");
    let synced = |wallet: &mut Wallet| {
        sync(wallet);
        let balance = wallet.balance();
        assert_eq!(balance.total(), balance.confirmed);
        let tip = wallet.latest_checkpoint().height();
        (u64::from(tip), balance.confirmed)
    };
    let coins = Amount::from_int_btc;
    let (mut alice, mut alice_again) = (wallet(1), wallet(1));
    let address = alice.reveal_next_address(KeychainKind::External).address;
    alice_again.reveal_next_address(KeychainKind::External);
    let miner = wallet(2).peek_address(KeychainKind::External, 0).address;

    call("faucet", &[json!(address), json!(5)]);
    call("savesnapshot", &[json!("funded")]);
    call("faucet", &[json!(address), json!(2)]);
    call("generatetoaddress", &[json!(4), json!(miner)]);
    let old_height = height();
    assert_eq!(synced(&mut alice), (old_height, coins(7)));

    call("restoresnapshot", &[json!("funded"), json!(true)]);
    assert_eq!(synced(&mut alice), (old_height, coins(7)));
    assert_eq!(synced(&mut alice_again), (height(), coins(5)));

    let missing = old_height - height() + 1;
    call("generatetoaddress", &[json!(missing), json!(miner)]);
    assert_eq!(synced(&mut alice), (old_height + 1, coins(5)));
}

#[test]
fn bdk_wallet_on_rpc_follows_a_restore_once_the_chain_is_higher() {
    let node = Node::start();
    let client = connect(&node);
    check_restore(&node, |wallet| {
        // The first sync makes a removed payment unconfirmed, and the second one evicts it.
        sync(wallet, &client);
        sync(wallet, &client);
    });
}

#[test]
fn bdk_wallet_on_esplora_follows_a_restore_once_the_chain_is_higher() {
    let node = Node::start();
    let esplora = Builder::new(&node.esplora_url()).build_blocking();
    check_restore(&node, |wallet| {
        let update = esplora.sync(wallet.start_sync_with_revealed_spks(), 1);
        wallet.apply_update(update.expect("a sync")).expect("the update connects");
    });
}
