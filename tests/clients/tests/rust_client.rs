//! Tests with the unmodified `bitcoincore-rpc` crate, which deserializes each result into its own
//! types.

use bitcoincore_rpc::bitcoin::address::NetworkUnchecked;
use bitcoincore_rpc::bitcoin::{Address, Amount, Network};
use bitcoincore_rpc::json::{GetBlockTemplateModes, GetBlockTemplateRules};
use bitcoincore_rpc::{Auth, Client, RpcApi};
use quarry_clients::Node;
use quarry_clients::harness::{quarry, stdout_of, wait_until};

/// Coinbase maturity, in blocks.
const MATURITY: u64 = 100;

/// An address that belongs to no wallet in the test.
const EXTERNAL_ADDRESS: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

fn client(node: &Node) -> Client {
    let url = format!("http://{}", node.address());
    Client::new(&url, Auth::CookieFile(node.cookie_file())).expect("the cookie is readable")
}

fn on_regtest(address: Address<NetworkUnchecked>) -> Address {
    address.require_network(Network::Regtest).expect("the node's chain is regtest")
}

#[test]
fn wallet_transaction_is_broadcast_and_confirmed() {
    let node = Node::start();
    let client = client(&node);
    // As in Bitcoin Core, the node has no wallet until one is created.
    let mut command = quarry();
    command.arg("--datadir").arg(node.directory());
    stdout_of(command.args(["--chain", "regtest", "create-wallet"]));
    let mine = on_regtest(client.get_new_address(None, None).expect("getnewaddress"));
    client.generate_to_address(MATURITY + 1, &mine).expect("generatetoaddress");
    // Like Bitcoin Core's wallet, Quarry's counts a coinbase as mature one block later than
    // consensus does, so only the first coinbase is in the balance.
    assert_eq!(client.get_balance(None, None).expect("getbalance"), Amount::from_int_btc(50));

    let other = on_regtest(EXTERNAL_ADDRESS.parse().expect("an address"));
    let amount = Amount::from_btc(1.5).expect("an amount");
    let txid = client
        .send_to_address(&other, amount, None, None, None, None, None, None)
        .expect("sendtoaddress");
    assert_eq!(client.get_raw_mempool().expect("getrawmempool"), [txid]);
    let entry = client.get_mempool_entry(&txid).expect("getmempoolentry");
    assert_eq!(entry.ancestor_count, 1);
    let tx = client.get_raw_transaction(&txid, None).expect("getrawtransaction");
    assert!(
        tx.output
            .iter()
            .any(|output| output.value == amount && output.script_pubkey == other.script_pubkey())
    );
    let block = client.generate_to_address(1, &mine).expect("generatetoaddress")[0];
    let shown = client.get_raw_transaction_info(&txid, Some(&block)).expect("getrawtransaction");
    assert_eq!((shown.blockhash, shown.confirmations), (Some(block), Some(1)));
    assert_eq!(client.get_mempool_info().expect("getmempoolinfo").size, 0);
}

/// The client deserializes each result into a struct, and fails if a required field is missing.
#[test]
fn results_deserialize_into_client_types() {
    let node = Node::start();
    let _other = Node::start_with(&["--peer", node.peer_address()]);
    let client = client(&node);
    let made = client.create_wallet("typed", None, None, None, None);
    assert_eq!(made.expect("createwallet").name, "typed");
    let mine = on_regtest(client.get_new_address(None, None).expect("getnewaddress"));
    let blocks = client.generate_to_address(MATURITY + 1, &mine).expect("generatetoaddress");
    let other = on_regtest(EXTERNAL_ADDRESS.parse().expect("an address"));
    let amount = Amount::from_int_btc(1);
    let txid = client
        .send_to_address(&other, amount, None, None, None, None, None, None)
        .expect("sendtoaddress");

    let wallet = client.get_wallet_info().expect("getwalletinfo");
    assert_eq!(Some(wallet.balance), client.get_balance(None, None).ok(), "getbalance");
    let paid = client.get_transaction(&txid, None).expect("gettransaction");
    assert_eq!(paid.info.txid, txid);
    let listed = client.list_transactions(None, Some(200), None, None).expect("listtransactions");
    assert_eq!(listed.len(), blocks.len() + 1);
    client.list_since_block(None, None, None, None).expect("listsinceblock");
    client.list_unspent(None, None, None, None, None).expect("listunspent");
    client.list_received_by_address(None, None, None, None).expect("listreceivedbyaddress");
    client.get_address_info(&mine).expect("getaddressinfo");
    client.get_balances().expect("getbalances");

    client.get_blockchain_info().expect("getblockchaininfo");
    client.get_block_info(&blocks[0]).expect("getblock");
    client.get_block_header_info(&blocks[0]).expect("getblockheader");
    client.get_block_stats(1).expect("getblockstats");
    client.get_chain_tips().expect("getchaintips");
    client.get_tx_out_set_info(None, None, None).expect("gettxoutsetinfo");
    let output = client.get_tx_out(&txid, 0, None).expect("gettxout");
    assert!(output.is_some());
    client.get_mining_info().expect("getmininginfo");
    let rules = [GetBlockTemplateRules::SegWit];
    client
        .get_block_template(GetBlockTemplateModes::Template, &rules, &[])
        .expect("getblocktemplate");

    wait_until("a peer connects", || {
        client.get_connection_count().expect("getconnectioncount") > 0
    });
    let peers = client.get_peer_info().expect("getpeerinfo");
    assert!(peers[0].inbound && peers[0].addr.starts_with("127.0.0.1:"));
    client.get_network_info().expect("getnetworkinfo");
    client.get_net_totals().expect("getnettotals");
}
