//! Tests of the search box.

use super::*;

/// Returns the path to which a search leads, in lower case, or else the status and the page's text.
fn search(site: &Site, query: &str) -> String {
    let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let response = site.indexed(&format!("/search?q={encoded}"));
    let mut lines = response.head.lines();
    match lines.find_map(|line| line.strip_prefix("location: ")) {
        Some(path) => path.to_owned(),
        None => format!("{} {}", response.status, text_of(&response.body)),
    }
}

#[test]
fn shortened_hashes_find_blocks_and_transactions_of_every_kind() {
    let site = Site::new();
    let blocks = site.chain.extend(2);
    let stale = site.mine_on(blocks[0].hash(), &[], 9);
    let spend = |fee: u64| pay(1, &[coinbase_coin(&blocks[0])], &[(2, 50 * COIN - fee)]);
    let [replaced, unconfirmed] = [spend(1_000), spend(9_000)];
    site.submit(&replaced);
    site.submit(&unconfirmed);
    let block_hashes = [&blocks[1], &stale].map(|block| ("block", block.hash().to_string()));
    let transactions =
        [&blocks[1].transactions[0], &stale.transactions[0], &replaced, &unconfirmed];
    let txids = transactions.map(|tx| ("tx", tx.txid().to_string()));
    for (kind, hash) in block_hashes.into_iter().chain(txids) {
        for query in [
            hash[52..].to_owned(),
            format!("…{}", &hash[52..]),
            format!("...{}", &hash[55..]),
            format!("…{}", &hash[60..]),
            hash[..13].to_uppercase(),
            format!("{}…", &hash[..8]),
            format!("{}…{}", &hash[..6], &hash[58..]),
        ] {
            assert_eq!(search(&site, &query), format!("/{kind}/{hash}"), "{query}");
        }
    }
}

#[test]
fn pasted_input_finds_what_its_clean_form_finds() {
    let site = Site::new();
    let txid = coinbase_coin(&site.mine(&[])).txid;
    let address = address_of(1);
    let address_path = format!("/address/{address}").to_lowercase();
    for (query, path) in [
        (" #1\u{a0}".to_owned(), "/block/1"),
        ("1,234".to_owned(), "/block/1234"),
        ("1234".to_owned(), "/block/1234"),
        (format!("\"{txid}\"\r\n"), &format!("/tx/{txid}")),
        (format!("0x{txid}"), &format!("/tx/{txid}")),
        (format!("{txid}:0"), &format!("/tx/{txid}")),
        (format!("bitcoin:{address}?amount=1"), &address_path),
        (format!("\u{200b}{address} "), &address_path),
        (String::new(), "/"),
    ] {
        assert_eq!(search(&site, &query), path, "{query}");
    }
    for (query, status, cause) in [
        ("abc", "400", "at least 4"),
        ("abcdefabcdef", "404", "No block or transaction matches"),
        ("1BvBMSEYstWetqTFn5Au4m4GFg7xJaNVN2", "400", "network"),
    ] {
        let result = search(&site, query);
        assert!(result.starts_with(status) && result.contains(cause), "{result}");
    }
}

#[test]
fn ambiguous_digits_list_all_matches() {
    let site = Site::new();
    let first = site.mine(&[]).hash();
    let tail = first.to_string()[60..].to_owned();
    let mut second = site.chain.block_on(first, Vec::new(), 0);
    let target = second.header.bits.to_target().unwrap();
    let is_match =
        |hash: BlockHash| hash.as_bytes()[..2] == first.as_bytes()[..2] && target.is_met_by(&hash);
    while !is_match(second.hash()) {
        second.header.nonce += 1;
    }
    site.chain.submit(&second).expect("a valid block");
    let page = search(&site, &format!("…{tail}"));
    for hash in [first, second.hash()] {
        assert!(page.starts_with("200") && page.contains(&hash.to_string()), "{page}");
    }
}
