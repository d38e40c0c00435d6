//! A node announces a block before it has validated, written or synced it. Whatever happens next,
//! the node and its peer must end on one valid tip, with the right balance.

use std::{fs, thread};

use quarry_core::consensus::ChainSpec;
use quarry_core::keys::Address;
use quarry_core::primitives::{COIN, Encode, OutPoint, Script, TxOut, Txid, UncheckedAmount};
use quarry_rpc::Client;
use serde_json::{Value, json};
use test_support::block;
use test_support::harness::{kill_command, wait_until};

use crate::disk::{self, Disk};
use crate::fixtures::{WALLET_BLOCKS, wallet_template};
use crate::strace::{self, Injection, wal_files};
use crate::support::{
    DataDir, EXTERNAL_ADDRESS, Quarry, copy_dir, mine, remove, skipped, system, tip,
};

const START: u64 = WALLET_BLOCKS as u64;

fn call(client: &Client, method: &str, params: Value) -> Value {
    let result = client.call_by_name(method, params);
    result.unwrap_or_else(|error| panic!("{method}: {error}"))
}

/// A node on a fast disk. It has a copy of the miner's wallet, so their balances must be equal.
struct Peer {
    client: Client,
    address: String,
    _running: (Quarry, DataDir),
}

impl Peer {
    fn start() -> Self {
        let (mut node, datadir) = wallet_template().datadir.copy_started();
        let client = node.client();
        let address = call(&client, "getnodeinfo", json!([]))["p2p"].clone();
        Self {
            client,
            address: address.as_str().expect("an address").to_owned(),
            _running: (node, datadir),
        }
    }

    fn connect(&self, client: &Client) {
        call(client, "addnode", json!([self.address, "add"]));
        let is_connected = |client| call(client, "getconnectioncount", json!([])) == 1;
        wait_until("the nodes connect", || is_connected(client) && is_connected(&self.client));
    }

    /// Waits for the same tip, asserts the same balances, and returns them.
    fn assert_agrees(&self, client: &Client, height: u64) -> Value {
        wait_until("the nodes have one tip", || {
            tip(client) == tip(&self.client) && tip(client).height == height
        });
        let balances = |client| call(client, "getbalances", json!([]))["mine"].clone();
        assert_eq!(balances(client), balances(&self.client));
        balances(client)
    }
}

/// A node whose system call on the write-ahead log does not return. It is killed on drop.
struct Hanging {
    node: Quarry,
    _injection: Injection,
}

impl Hanging {
    fn at(call: &str, datadir: &DataDir, flags: &[&str]) -> Self {
        let injection = Injection::new(call, "delay_enter=100s", "1+", &wal_files(datadir));
        Self { node: datadir.up_wrapped(&injection.wrapper(), flags), _injection: injection }
    }
}

impl Drop for Hanging {
    /// `strace` would keep the killed thread until the delay ends. The call is never made.
    fn drop(&mut self) {
        let status = fs::read_to_string(format!("/proc/{}/status", self.node.pid()));
        let status = status.unwrap_or_default();
        let tracer = status.lines().find_map(|it| it.strip_prefix("TracerPid:"));
        if let Some(tracer) = tracer.map(str::trim).filter(|pid| *pid != "0") {
            self.node.signal("-KILL");
            // It exits by itself if it holds no thread.
            let _ = kill_command().args(["-KILL", tracer]).output();
        }
    }
}

/// Mines a payment on a node that hangs at `hanging_call`. Once the peer has the block, and the
/// miner's own tip is at `own_height`, runs `fail` and kills the miner. Returns the payment's txid.
fn interrupt_mining(
    (datadir, peer): (&DataDir, &Peer),
    hanging_call: &str,
    own_height: u64,
    fail: impl FnOnce(),
) -> Value {
    let mut hanging = Hanging::at(hanging_call, datadir, &[]);
    let (client, miner) = (hanging.node.client(), hanging.node.client());
    peer.connect(&client);
    let txid = call(&client, "sendtoaddress", json!([EXTERNAL_ADDRESS, 1]));
    let mining = thread::spawn(move || mine(&miner, &wallet_template().address));
    wait_until("both tips have moved as far as they can", || {
        (tip(&peer.client).height, tip(&client).height) == (START + 1, own_height)
    });
    assert_eq!(confirmations(&client, &txid), own_height - START);
    fail();
    drop(hanging);
    let result = mining.join().expect("the call does not panic");
    assert!(result.is_err(), "the call returned before the fsync");
    txid
}

fn confirmations(client: &Client, txid: &Value) -> Value {
    call(client, "gettransaction", json!([txid]))["confirmations"].clone()
}

/// Asserts that the miner has lost its block, and gets it back from the peer.
fn assert_recovers(datadir: &DataDir, peer: &Peer, txid: &Value) {
    assert_eq!(datadir.assert_consistent("after the failure").height, START);
    // Otherwise the node would reconnect before the wallet is read.
    remove(&datadir.network().join("peers.json"));
    let mut node = datadir.up(&[]);
    let client = node.client();
    assert_eq!(confirmations(&client, txid), 0);
    peer.connect(&client);
    peer.assert_agrees(&client, START + 1);
    assert_eq!(confirmations(&client, txid), 1);
    node.stop();
    datadir.assert_consistent("after the download");
}

/// Covers scenario D11.
#[test]
fn block_survives_a_kill_between_its_announcement_and_its_write() {
    if let Some(why) = strace::unavailable() {
        return skipped("a kill before a write", &why);
    }
    // A first start may archive the fixture's headers, and that write must not be the one that hangs.
    let (mut first, datadir) = wallet_template().datadir.copy_started();
    first.client();
    first.stop();
    let peer = Peer::start();
    let txid = interrupt_mining((&datadir, &peer), "write", START, || {});
    assert_recovers(&datadir, &peer, &txid);
}

/// Covers scenario D11.
#[test]
fn block_survives_a_power_loss_between_its_announcement_and_its_fsync() {
    if let Some(why) = strace::unavailable().or_else(disk::unavailable) {
        return skipped("a power loss before an fsync", &why);
    }
    let mut disk = Disk::new();
    let datadir = DataDir::at(disk.path().join("data"));
    copy_dir(&wallet_template().datadir.path, &datadir.path);
    system("sync", &["-f", &disk.path().display().to_string()]);
    let peer = Peer::start();
    let txid = interrupt_mining((&datadir, &peer), "fdatasync", START + 1, || disk.cut());
    disk.repower();
    assert_recovers(&datadir, &peer, &txid);
}

#[test]
fn miner_finds_and_announces_its_next_block_during_an_fsync() {
    if let Some(why) = strace::unavailable() {
        return skipped("a slow fsync", &why);
    }
    let datadir = DataDir::copy_of(&wallet_template().datadir.path);
    let flags = ["--mine", "--hash-rate", "0"];
    let mut hanging = Hanging::at("fdatasync", &datadir, &flags);
    let (client, peer) = (hanging.node.client(), Peer::start());
    peer.connect(&client);
    call(&client, "sethashrate", json!([20]));
    wait_until("the peer has two blocks", || tip(&peer.client).height == START + 2);
    assert_eq!(tip(&client).height, START + 1);
}

/// The block pays the wallet from a coin that does not exist. With many outputs, it is announced as
/// a compact block, and the peer must request that transaction.
///
/// Covers scenario P7.
#[test]
fn announced_block_that_proves_invalid_harms_nobody() {
    let spec = ChainSpec::regtest();
    let (mut node, _datadir) = wallet_template().datadir.copy_started();
    let (client, peer) = (node.client(), Peer::start());
    peer.connect(&client);
    let address = Address::parse(&wallet_template().address, spec.address_version);
    let to_wallet = TxOut {
        value: UncheckedAmount(COIN),
        script_pubkey: Script::p2pkh(&address.expect("an address").pubkey_hash()),
    };
    let missing = OutPoint { txid: Txid::from_bytes([7; 32]), vout: 0 };
    for (height, outputs) in [(START, 1), (START + 1, 3_000)] {
        let before = peer.assert_agrees(&client, height);
        let next = u32::try_from(height + 1).expect("the height is small");
        let transactions = vec![
            block::coinbase(next, &[0], to_wallet.clone()),
            block::signed(missing, vec![to_wallet.clone(); outputs]),
        ];
        let template = call(&client, "getblocktemplate", json!([{"rules": ["segwit"]}]));
        let time = serde_json::from_value(template["curtime"].clone()).expect("a time");
        let parent = tip(&client).hash.parse().expect("a hash");
        let invalid = block::mine(&spec, parent, time, transactions);
        let result = call(&client, "submitblock", json!([hex::encode(invalid.to_bytes())]));
        assert_eq!(result, "bad-txns-inputs-missingorspent");
        wait_until("the peer rejects the block", || {
            let tips = call(&peer.client, "getchaintips", json!([]));
            let mut tips = tips.as_array().expect("a list").iter();
            tips.any(|it| it["hash"] == invalid.hash().to_string() && it["status"] == "invalid")
        });
        assert_eq!(peer.assert_agrees(&client, height), before);
        mine(&client, EXTERNAL_ADDRESS).expect("a block is mined");
    }
    peer.assert_agrees(&client, START + 2);
    for client in [&client, &peer.client] {
        let other = &call(client, "getpeerinfo", json!([]))[0];
        let is_clean = other["score"] == 0.0 && other["gossip_score"].as_f64() >= Some(0.0);
        assert!(is_clean, "{other}");
    }
}
