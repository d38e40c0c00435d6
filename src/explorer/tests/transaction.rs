//! Tests of the transaction page: rivals, signatures and annotated bytes.

use quarry_core::primitives::{Encode, Txid};

use super::*;

/// Asserts the status in a transaction's heading, and that it links to `rival` with that status.
fn assert_rivals(site: &Site, (txid, status): (Txid, &str), (rival, rival_status): (Txid, &str)) {
    let path = format!("/tx/{txid}");
    let page = site.indexed(&path).body;
    assert!(page.contains(&format!(">{status}</span></h1>")), "{page}");
    let rivals = site.section(&path, "rivals");
    assert!(rivals.contains(&format!("href=\"/tx/{rival}\"")), "{rivals}");
    assert!(rivals.contains(&format!(">{rival_status}</span>")), "{rivals}");
    assert_eq!(rivals.matches("<tr>").count(), 2, "{rivals}");
}

/// The explorer is first asked after the fact, when the losing block is stale already.
#[test]
fn double_spend_across_branches_links_both_transactions() {
    let site = Site::new();
    let first = site.mine(&[]);
    let [lost, won] = [2, 3].map(|payee| pay(1, &[coinbase_coin(&first)], &[(payee, 49 * COIN)]));
    let stale = site.mine(&[&lost]);
    let other = site.mine_on(first.hash(), &[&won], 9);
    site.mine_on(other.hash(), &[], 9);
    let (lost, won) = ((lost.txid(), "double-spent"), (won.txid(), "confirmed"));
    assert_rivals(&site, lost, won);
    assert_rivals(&site, won, lost);
    let summary = site.section(&format!("/tx/{}", lost.0), "summary");
    assert!(summary.contains(&format!("/block/{}", stale.hash())), "{summary}");
    assert!(summary.contains("<dt>Fee</dt><dd>1</dd>"), "{summary}");
}

#[test]
fn replaced_transaction_links_to_its_replacement_before_and_after_confirmation() {
    let site = Site::new();
    let coin = coinbase_coin(&site.mine(&[]));
    let [cheap, bumped] = [1_000, 9_000].map(|fee| pay(1, &[coin], &[(2, 50 * COIN - fee)]));
    site.submit(&cheap);
    site.submit(&bumped);
    let replaced = (cheap.txid(), "replaced");
    assert_rivals(&site, replaced, (bumped.txid(), "unconfirmed"));
    assert_rivals(&site, (bumped.txid(), "unconfirmed"), replaced);
    assert!(site.section("/", "removed").contains(&cheap.txid().to_string()));
    // A miner may still confirm the replaced transaction.
    site.mine(&[&cheap]);
    let (won, lost) = ((cheap.txid(), "confirmed"), (bumped.txid(), "double-spent"));
    assert_rivals(&site, won, lost);
    assert_rivals(&site, lost, won);
    assert!(!site.section("/", "removed").contains(&cheap.txid().to_string()));
}

/// A side-branch block is stored without a check of its signatures.
#[test]
fn signature_is_explained_and_really_verified() {
    let site = Site::new();
    let blocks = site.chain.extend(2);
    let good = pay(1, &[coinbase_coin(&blocks[0])], &[(2, 50 * COIN)]);
    let mut altered = good.clone();
    altered.lock_time = 1;
    site.submit(&good);
    site.mine_on(blocks[0].hash(), &[&altered], 9);
    let scripts =
        |tx: &Transaction| text_of(&site.section(&format!("/tx/{}", tx.txid()), "scripts"));
    let script = good.inputs[0].script_sig.as_bytes();
    let der = &script[1..usize::from(script[0])];
    let rs = bitcoin::secp256k1::ecdsa::Signature::from_der(der).unwrap().serialize_compact();
    let (r, s) = (hex::encode(&rs[..32]), hex::encode(&rs[32..]));
    let shown = scripts(&good);
    for part in [
        format!("HASH160{}Signature r{r}Signature s{s}", key_hash(1)),
        format!("scriptPubKeyOP_DUP OP_HASH160 OP_PUSHBYTES_20 {}", key_hash(2)),
        "Checkvalid".to_owned(),
    ] {
        assert!(shown.contains(&part), "{part}\n{shown}");
    }
    assert!(scripts(&altered).contains("Checkinvalid The key did not sign"));
}

#[test]
fn annotated_fields_cover_every_byte_in_order() {
    let site = Site::new();
    let blocks = site.chain.extend(2);
    let coins = [coinbase_coin(&blocks[0]), coinbase_coin(&blocks[1])];
    let tx = pay(1, &coins, &[(2, 60 * COIN), (3, 39 * COIN)]);
    let block = site.mine(&[&tx]);
    let genesis = site.chain.reader().spec().genesis_block();
    for tx in block.transactions.iter().chain(&genesis.transactions) {
        let bytes = text_of(&site.section(&format!("/tx/{}", tx.txid()), "bytes"));
        let lock_time = format!("{}Lock time00000000", tx.encoded_len() - 4);
        assert!(
            bytes.contains(&hex::encode(tx.to_bytes())) && bytes.contains(&lock_time),
            "{bytes}"
        );
    }
    let bytes = text_of(&site.section(&format!("/tx/{}", tx.txid()), "bytes"));
    let value = format!("Output 1: value{}", hex::encode((39 * COIN).to_le_bytes()));
    let owner = format!("Public key hash{}{}", key_hash(3), address_of(3));
    assert!(bytes.contains(&value) && bytes.contains(&owner), "{bytes}");
}
