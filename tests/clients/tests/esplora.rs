//! Clients of the Esplora API: a BDK wallet with a `pkh(…)` descriptor follows the chain through
//! `bdk_esplora`, and `esplora-client` reads every endpoint that it knows. The expected values come
//! from RPC and from rust-bitcoin.

use bdk_esplora::EsploraExt;
use bdk_esplora::esplora_client::{BlockingClient, Builder, Error, Tx, TxStatus};
use bdk_wallet::bitcoin::bip32::Xpriv;
use bdk_wallet::bitcoin::hashes::{Hash, sha256d};
use bdk_wallet::bitcoin::{Address, Amount, Block, Network, OutPoint, Transaction, Txid};
use bdk_wallet::{KeychainKind, SignOptions, Wallet};
use bitcoincore_rpc::{Auth, Client, RpcApi};
use quarry_clients::Node;
use serde_json::{Value, json};

/// Coinbase maturity, in blocks.
const MATURITY: u64 = 100;
const REWARD: Amount = Amount::from_int_btc(50);
const PAYMENT: Amount = Amount::from_int_btc(7);
const FEE: Amount = Amount::from_sat(2_000);

struct Setup {
    rpc: Client,
    esplora: BlockingClient,
    _node: Node,
}

impl Setup {
    fn new() -> Self {
        let node = Node::start();
        let url = format!("http://{}", node.address());
        Self {
            rpc: Client::new(&url, Auth::CookieFile(node.cookie_file())).expect("a cookie"),
            esplora: Builder::new(&node.esplora_url()).build_blocking(),
            _node: node,
        }
    }

    /// Mines blocks that pay `to`, and returns the last.
    fn mine_to(&self, count: u64, to: &Address) -> Block {
        let hashes = self.rpc.generate_to_address(count, to).expect("blocks");
        self.rpc.get_block(&hashes[hashes.len() - 1]).expect("the block")
    }

    /// Mines blocks that pay none of the tests' wallets, and returns the last.
    fn mine(&self, count: u64) -> Block {
        self.mine_to(count, &address(&wallet(9), 0))
    }

    fn full_scan(&self, wallet: &mut Wallet) {
        let update = self.esplora.full_scan(wallet.start_full_scan(), 5, 2);
        wallet.apply_update(update.expect("a full scan")).expect("the update connects");
    }

    fn sync(&self, wallet: &mut Wallet) {
        let update = self.esplora.sync(wallet.start_sync_with_revealed_spks(), 2);
        wallet.apply_update(update.expect("a sync")).expect("the update connects");
    }

    /// Returns a wallet with one mature coinbase output.
    fn funded_wallet(&self) -> Wallet {
        let mut wallet = wallet(1);
        self.mine_to(1, &address(&wallet, 0));
        self.mine(MATURITY);
        self.full_scan(&mut wallet);
        wallet
    }
}

fn descriptor(seed: u8, chain: u8) -> String {
    let master = Xpriv::new_master(Network::Regtest, &[seed; 32]).expect("a seed of 32 bytes");
    format!("pkh({master}/44h/1h/0h/{chain}/*)")
}

fn wallet(seed: u8) -> Wallet {
    Wallet::create(descriptor(seed, 0), descriptor(seed, 1))
        .network(Network::Regtest)
        .create_wallet_no_persist()
        .expect("a descriptor of this network")
}

fn address(wallet: &Wallet, index: u32) -> Address {
    wallet.peek_address(KeychainKind::External, index).address
}

#[expect(deprecated, reason = "existing applications still sign through this deprecated BDK API")]
fn pay(wallet: &mut Wallet, to: &Address, fee: Amount) -> Transaction {
    let mut builder = wallet.build_tx();
    builder.add_recipient(to.script_pubkey(), PAYMENT).fee_absolute(fee);
    let mut psbt = builder.finish().expect("the wallet has enough funds");
    assert!(wallet.sign(&mut psbt, SignOptions::default()).expect("the wallet has the keys"));
    psbt.extract_tx().expect("the fee is sensible")
}

/// Returns whether a transaction is confirmed, or `None` if it is not in the wallet's history.
fn is_confirmed(wallet: &Wallet, txid: Txid) -> Option<bool> {
    wallet.get_tx(txid).map(|tx| tx.chain_position.is_confirmed())
}

fn txids(list: &[Tx]) -> Vec<Txid> {
    list.iter().map(|tx| tx.txid).collect()
}

fn confirmed_in(block: &Block, height: u32) -> TxStatus {
    TxStatus {
        confirmed: true,
        block_height: Some(height),
        block_hash: Some(block.block_hash()),
        block_time: Some(block.header.time.into()),
    }
}

#[test]
fn bdk_wallet_scans_a_paged_history_and_broadcasts() {
    let setup = Setup::new();
    let (mut alice, mut bob) = (wallet(1), wallet(2));
    // Exactly two full pages, and an address after a gap.
    setup.mine_to(50, &address(&alice, 0));
    setup.mine_to(1, &address(&alice, 4));
    let tip = setup.mine(MATURITY);
    setup.full_scan(&mut alice);
    assert_eq!(alice.balance().confirmed, REWARD * 51);
    assert_eq!(alice.latest_checkpoint().hash(), tip.block_hash());

    let tx = pay(&mut alice, &address(&bob, 1), FEE);
    setup.esplora.broadcast(&tx).expect("the broadcast succeeds");
    setup.full_scan(&mut bob);
    assert_eq!(bob.balance().untrusted_pending, PAYMENT);
    assert_eq!(bob.calculate_fee(&tx).ok(), Some(FEE));

    setup.mine(1);
    setup.sync(&mut alice);
    setup.sync(&mut bob);
    assert_eq!(bob.balance().confirmed, PAYMENT);
    assert_eq!(alice.balance().confirmed, REWARD * 51 - PAYMENT - FEE);
}

#[test]
fn bdk_wallet_sees_its_transaction_unconfirmed_after_a_reorg_drops_it() {
    let setup = Setup::new();
    let mut alice = setup.funded_wallet();
    let tx = pay(&mut alice, &address(&wallet(2), 0), FEE);
    let txid = tx.compute_txid();
    setup.esplora.broadcast(&tx).expect("the broadcast succeeds");
    setup.sync(&mut alice);
    assert_eq!(is_confirmed(&alice, txid), Some(false));
    setup.mine(2);
    setup.sync(&mut alice);
    assert_eq!(is_confirmed(&alice, txid), Some(true));

    let reorg = setup.rpc.call::<Value>("reorg", &[json!(2), json!([txid])]);
    reorg.expect("the reorg succeeds");
    setup.full_scan(&mut alice);
    assert_eq!(is_confirmed(&alice, txid), Some(false));
    // Unlike a scan, a sync also notices that the mempool lacks the transaction.
    setup.mine(1);
    setup.sync(&mut alice);
    assert_eq!(is_confirmed(&alice, txid), None);
    assert_eq!(alice.balance().confirmed, REWARD);

    setup.esplora.broadcast(&tx).expect("a dropped transaction can be submitted again");
    setup.mine(1);
    setup.sync(&mut alice);
    assert_eq!(is_confirmed(&alice, txid), Some(true));
}

#[test]
fn bdk_wallet_sees_its_own_transaction_replaced_after_a_double_spend() {
    let setup = Setup::new();
    let call = |method, params: &[Value]| setup.rpc.call::<Value>(method, params).expect(method);
    // The node can only double-spend a coin whose key it has.
    let info = call("getdescriptorinfo", &[json!(descriptor(1, 0))]);
    let checksum = info["checksum"].as_str().expect("a checksum");
    let import =
        json!([{ "desc": format!("{}#{checksum}", descriptor(1, 0)), "timestamp": 0, "range": 1 }]);
    call("createwallet", &[json!("keys")]);
    let imported = call("importdescriptors", &[import]);
    assert_eq!(imported[0]["success"], true, "{imported}");

    let mut alice = setup.funded_wallet();
    let tx = pay(&mut alice, &address(&wallet(2), 0), FEE);
    let txid = tx.compute_txid();
    setup.esplora.broadcast(&tx).expect("the broadcast succeeds");
    setup.mine(1);
    setup.sync(&mut alice);
    assert_eq!(is_confirmed(&alice, txid), Some(true));

    let reorg = call("reorg", &[json!(1), json!([]), json!([txid])]);
    setup.sync(&mut alice);
    assert_eq!(is_confirmed(&alice, txid), None);
    let conflicts: Vec<_> = alice.tx_graph().direct_conflicts(&tx).collect();
    let [(0, replacement)] = conflicts[..] else {
        panic!("expected one replacement: {conflicts:?}");
    };
    assert_eq!(reorg["double_spends"][0]["replacement"], json!(replacement));
    assert_eq!(is_confirmed(&alice, replacement), Some(true));
}

#[test]
fn bdk_wallet_sees_its_payment_replaced_after_a_double_spend() {
    let setup = Setup::new();
    let mut bob = wallet(2);
    let paid = setup.rpc.call::<Value>("faucet", &[json!(address(&bob, 0)), json!(7)]);
    paid.expect("the faucet pays");
    setup.full_scan(&mut bob);
    assert_eq!(bob.balance().confirmed, PAYMENT);
    let tx = bob.transactions().next().expect("the payment").tx_node.tx;
    let txid = tx.compute_txid();

    let reorg = setup.rpc.call::<Value>("reorg", &[json!(1), json!([]), json!([txid])]);
    reorg.expect("the reorg succeeds");
    setup.sync(&mut bob);
    assert_eq!(is_confirmed(&bob, txid), None);
    assert_eq!(bob.balance().total(), Amount::ZERO);

    // Watching the payment's input reveals the replacement.
    let coin = tx.input[0].previous_output;
    let request = bob.start_sync_with_revealed_spks().outpoints([coin]);
    let update = setup.esplora.sync(request, 1).expect("a sync");
    bob.apply_update(update).expect("the update connects");
    let conflicts: Vec<_> = bob.tx_graph().direct_conflicts(&tx).collect();
    let [(0, replacement)] = conflicts[..] else {
        panic!("expected one replacement: {conflicts:?}");
    };
    assert!(setup.esplora.get_tx_status(&replacement).expect("a status").confirmed);
}

#[test]
fn esplora_client_reads_blocks() -> Result<(), Error> {
    let setup = Setup::new();
    let client = &setup.esplora;
    let mut alice = setup.funded_wallet();
    let tx = pay(&mut alice, &address(&wallet(2), 0), FEE);
    client.broadcast(&tx)?;
    let (block, tip) = (setup.mine(1), setup.mine(1));
    let (hash, header) = (block.block_hash(), block.header);
    let expected: Vec<Txid> = block.txdata.iter().map(Transaction::compute_txid).collect();

    assert_eq!((client.get_height()?, client.get_tip_hash()?), (103, tip.block_hash()));
    assert_eq!(client.get_block_hash(102)?, hash);
    assert_eq!(client.get_header_by_hash(&hash)?, header);
    assert_eq!(client.get_block_by_hash(&hash)?.as_ref(), Some(&block));
    assert_eq!(client.get_block_by_hash(&Hash::all_zeros())?, None);
    assert_eq!(client.get_block_txids(&hash)?, expected);
    assert_eq!(client.get_txid_at_block_index(&hash, 1)?, Some(expected[1]));
    assert_eq!(client.get_txid_at_block_index(&hash, 2)?, None);
    for start in [None, Some(0)] {
        let listed = client.get_block_txs(&hash, start)?;
        assert_eq!(listed.iter().map(Tx::to_tx).collect::<Vec<_>>(), block.txdata);
    }
    let status = client.get_block_status(&hash)?;
    assert!(status.in_best_chain);
    assert_eq!((status.height, status.next_best), (Some(102), Some(tip.block_hash())));

    let info = client.get_block_info(&hash)?;
    assert_eq!((info.id, info.height, info.tx_count), (hash, 102, 2));
    assert_eq!((info.size, info.weight), (block.total_size(), block.weight().to_wu()));
    assert_eq!((info.version, info.bits, info.nonce), (header.version, header.bits, header.nonce));
    assert_eq!(
        (info.merkle_root, info.previousblockhash),
        (header.merkle_root, Some(header.prev_blockhash))
    );
    let by_rpc = setup.rpc.get_block_header_info(&hash).expect("the header");
    assert_eq!(info.timestamp, u64::from(header.time));
    assert_eq!(Some(info.mediantime as usize), by_rpc.median_time);
    assert!((info.difficulty / by_rpc.difficulty - 1.0).abs() < 1e-9);

    let newest = client.get_block_infos(None)?;
    assert!(newest.iter().map(|info| info.height).eq((94..=103).rev()));
    assert_eq!(newest[1], info);
    #[expect(deprecated, reason = "existing applications still call it")]
    let oldest = client.get_blocks(Some(1))?;
    assert_eq!((oldest.len(), oldest[1].previousblockhash), (2, None));
    Ok(())
}

#[test]
fn esplora_client_reads_transactions_addresses_and_the_mempool() -> Result<(), Error> {
    let setup = Setup::new();
    let client = &setup.esplora;
    let mut alice = setup.funded_wallet();
    let (payer, payee) = (address(&alice, 0), address(&wallet(2), 0));
    let script = payee.script_pubkey();
    let tx = pay(&mut alice, &payee, FEE);
    let (txid, coin) = (tx.compute_txid(), tx.input[0].previous_output);
    let vout = tx.output.iter().position(|output| output.script_pubkey == script);
    let paid = OutPoint::new(txid, vout.expect("the payment") as u32);
    assert_eq!(client.get_tx(&txid)?, None);
    assert_eq!(client.get_output_status(&coin.txid, 0)?.map(|status| status.spent), Some(false));
    client.broadcast(&tx)?;

    let stats = client.get_mempool_stats()?;
    assert_eq!((stats.count, stats.vsize, stats.total_fee), (1, tx.vsize(), FEE.to_sat()));
    let (rate, size) = stats.fee_histogram[0];
    assert!(size == tx.vsize() && (rate - FEE.to_sat() as f64 / size as f64).abs() < 0.01);
    assert_eq!(client.get_mempool_txids()?, [txid]);
    let recent = &client.get_mempool_recent_txs()?[0];
    assert_eq!((recent.txid, recent.fee, recent.vsize), (txid, FEE.to_sat(), tx.vsize()));
    assert_eq!(recent.value, (REWARD - FEE).to_sat());
    let estimates = client.get_fee_estimates()?;
    assert_eq!((estimates.len(), estimates[&1], estimates[&1008]), (28, 1.0, 1.0));
    assert_eq!(txids(&client.get_mempool_address_txs(&payer)?), [txid]);
    assert_eq!(txids(&client.get_mempool_scripthash_txs(&script)?), [txid]);
    assert_eq!(client.get_address_stats(&payer)?.mempool_stats.spent_txo_sum, REWARD.to_sat());
    assert_eq!(client.get_address_utxos(&payer)?, []);
    assert!(!client.get_tx_status(&txid)?.confirmed);
    assert_eq!(client.get_merkle_proof(&txid)?, None);

    let block = setup.mine(1);
    let status = confirmed_in(&block, 102);
    assert_eq!(client.get_tx_no_opt(&txid)?, tx);
    assert_eq!(client.get_tx_status(&txid)?, status);
    let info = client.get_tx_info(&txid)?.expect("the transaction");
    assert_eq!((info.to_tx(), info.fee(), info.weight()), (tx.clone(), FEE, tx.weight()));
    let spent = client.get_tx_no_opt(&coin.txid)?.output.pop();
    assert_eq!(info.previous_outputs(), [spent]);
    let spend = client.get_output_status(&coin.txid, 0)?.expect("a status");
    assert_eq!(
        (spend.txid, spend.vin, spend.status.as_ref()),
        (Some(txid), Some(0), Some(&status))
    );
    assert_eq!(client.get_tx_outspends(&coin.txid)?, [spend]);

    let proof = client.get_merkle_proof(&txid)?.expect("a proof");
    assert_eq!((proof.block_height, proof.pos, proof.merkle.len()), (102, 1, 1));
    let root =
        sha256d::Hash::hash(&[proof.merkle[0].to_byte_array(), txid.to_byte_array()].concat());
    assert_eq!(root, block.header.merkle_root.to_raw_hash());
    let (mut matches, mut positions) = (Vec::new(), Vec::new());
    let proof = client.get_merkle_block(&txid)?.expect("a proof");
    proof.extract_matches(&mut matches, &mut positions).expect("the proof is valid");
    assert_eq!((proof.header, matches, positions), (block.header, vec![txid], vec![1]));

    let stats = client.get_address_stats(&payer)?;
    let chain = stats.chain_stats;
    assert_eq!((stats.address, stats.mempool_stats.tx_count), (payer.to_string(), 0));
    assert_eq!((chain.tx_count, chain.funded_txo_count, chain.spent_txo_count), (2, 1, 1));
    assert_eq!([chain.funded_txo_sum, chain.spent_txo_sum], [REWARD.to_sat(); 2]);
    assert_eq!(client.get_scripthash_stats(&payer.script_pubkey())?.chain_stats, chain);
    assert_eq!(txids(&client.get_address_txs(&payer, None)?), [txid, coin.txid]);
    assert_eq!(txids(&client.get_address_txs(&payer, Some(txid))?), [coin.txid]);
    assert_eq!(client.scripthash_txs(&script, None)?, [info]);
    assert_eq!(client.scripthash_txs(&script, Some(txid))?, []);
    let utxos = client.get_address_utxos(&payee)?;
    assert_eq!(client.get_scripthash_utxos(&script)?, utxos);
    let [utxo] = &utxos[..] else {
        panic!("expected one coin: {utxos:?}");
    };
    assert_eq!((OutPoint::new(utxo.txid, utxo.vout), utxo.value), (paid, PAYMENT));
    assert_eq!(utxo.status.block_hash, status.block_hash);
    Ok(())
}

#[test]
fn esplora_client_submits_a_package_and_reads_a_rejection() -> Result<(), Error> {
    let setup = Setup::new();
    let mut alice = setup.funded_wallet();
    let payee = address(&wallet(2), 0);
    let parent = pay(&mut alice, &payee, Amount::ZERO);
    alice.apply_unconfirmed_txs([(parent.clone(), 1)]);
    let child = pay(&mut alice, &payee, FEE);
    let Err(Error::HttpResponse { status, message }) = setup.esplora.broadcast(&child) else {
        panic!("a child without its parent must be rejected");
    };
    assert!(status == 400 && message.contains("missing"), "{message}");

    let package = [parent, child];
    let result = setup.esplora.submit_package(&package, Some(0.1), Some(0.0))?;
    assert_eq!(result.package_msg, "success");
    for (tx, fee) in package.iter().zip([Amount::ZERO, FEE]) {
        let result = &result.tx_results[&tx.compute_wtxid()];
        assert_eq!(result.vsize, Some(tx.vsize() as u32));
        assert_eq!(result.fees.as_ref().map(|fees| fees.base), Some(fee));
    }
    assert_eq!(setup.esplora.get_mempool_txids()?.len(), 2);
    Ok(())
}
