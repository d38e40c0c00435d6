//! Every key in a wallet's files, in its order.
//!
//! A wallet file opens only if it renders to the same bytes, and a line with an unknown key is skipped. A
//! renamed or moved field would therefore lose users' data.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::format::WalletFile;
use super::{history, journal_state};

/// Asserts that `json` is read, and written again unchanged. Its white space does not count, `#` stands for
/// 32 bytes in hex, and `%` for 20.
fn assert_stable<T: Serialize + DeserializeOwned>(json: &str) {
    let json: String = json.split_whitespace().collect();
    let json = json.replace('#', &"ab".repeat(32));
    let json = json.replace('%', &"cd".repeat(20));
    let read: T = serde_json::from_str(&json).unwrap_or_else(|error| panic!("{error}: {json}"));
    assert_eq!(serde_json::to_string(&read).unwrap(), json);
}

#[test]
fn wallet_file_keeps_its_keys() {
    assert_stable::<WalletFile>(
        r##"{"format": "quarry-wallet", "version": 4, "created": 1, "id": "%", "phrase": "words",
        "encryption": {
            "kdf": {"algorithm": "argon2id", "memory_kib": 8, "passes": 3, "lanes": 1, "salt": "00"},
            "cipher": "xchacha20poly1305", "nonce": "01", "ciphertext": "02"},
        "accounts": [{"coin_type": 1, "xpub": "xpub", "next_external": 1, "next_change": 0,
            "addresses": [{"hash": "%", "change": false, "index": 0, "created": 2}]}],
        "watch_only": true,
        "imports": [{"coin_type": 1, "descriptor": "pkh()", "secret": "03", "first": 0, "end": 1,
            "next": 0, "active": true, "change": false, "created": 3,
            "cache": {"first": 0, "keys": [
                "0279be667ef9dcbbac55a06295ce870b07029bfcdb2dce28d959f2815b16f81798"]}}],
        "labels": {"%": "rent"},
        "kept_back": [{"chain": "#", "txid": "#", "vout": 4}],
        "checksum": "#"}"##,
    );
}

#[test]
fn journal_keeps_its_entries_and_keys() {
    let key = r##""chain": "#", "id": "a", "request": "#", "txid": "#", "fee": 1, "change": 2"##;
    for line in [
        r##"{"sent": {"chain": "#", "tx": "00", "time": 1}}"##,
        r##"{"sent": {"chain": "#", "tx": "00", "time": 1, "abandoned": true, "comment": "rent",
            "to": "Ada", "replaces": "#", "replaced_by": "#"}}"##,
        r##"{"keyed": {"key": {KEY}}}"##,
        r##"{"keyed": {"key": {KEY}, "sent": {"chain": "#", "tx": "00", "time": 1}}}"##,
        r##"{"freed": {KEY}}"##,
        r##"{"abandoned": {"chain": "#", "txid": "#"}}"##,
        r##"{"refused": {"chain": "#", "txid": "#"}}"##,
        r##"{"search": {"chain": "#", "height": 1, "interval": 4}}"##,
        r##"{"drawn": {"chain": "#", "coin_type": 1, "branch": "change", "first": 2, "last": 3}}"##,
        r##"{"issued": {"branch": "external", "coin_type": 1, "index": 2, "created": 3}}"##,
        r##"{"issued": {"branch": "change", "coin_type": 1, "index": 2, "created": 3}}"##,
    ] {
        assert_stable::<journal_state::Entry>(&line.replace("KEY", key));
    }
}

#[test]
fn history_keeps_its_keys() {
    assert_stable::<history::Line>(r##"{"chain": "#", "tx": "00", "seen": 1}"##);
    assert_stable::<history::Line>(
        r##"{"chain": "#", "tx": "00", "seen": 1, "abandoned": true,
        "conflicts": [{"txid": "#", "vout": 2, "spender": "#", "block": "#", "height": 3}]}"##,
    );
}
