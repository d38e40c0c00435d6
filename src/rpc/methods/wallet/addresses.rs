//! Address and label methods.

use std::collections::{BTreeSet, HashSet};

use quarry_core::primitives::{Amount, PubkeyHash, Script};
use quarry_core::util::input::{excerpt, trim};
use quarry_core::util::limits::small_in_tests;
use quarry_wallet::service::addresses::{draw, groupings, labelled};
use quarry_wallet::{
    AddressCoins, BalanceContext, Balances, Branch, OwnedAddress, TxStore, Wallet, check_label,
};
use serde_json::{Map, Value, json};

use crate::context::RpcContext;
use crate::error::{RpcError, code, db_read};
use crate::json::amount::amount;
use crate::json::raw_transaction::listed_address;
use crate::results::{DecimalAmount, GetAddressBalance};
use crate::schema::method::{Call, Kind, Method, Param, RpcResult, optional, required};

/// The wildcard label, which cannot be assigned to an address.
pub(super) const ANY_LABEL: &str = "*";

const ANY_ADDRESS: Param = required("address", Kind::Text, "Any address on this network");
const ADDRESS_TYPE: Param =
    optional("address_type", Kind::Text, "Must be \"legacy\", the only address type on this chain");

pub(crate) const GETADDRESSBALANCE: Method = Method {
    name: "getaddressbalance",
    params: &[ANY_ADDRESS],
    description: "Quarry: returns the balance of any address. `balance` is the confirmed total; \
        `pending` and `being_spent` are the amounts that mempool transactions add and spend; \
        `transactions` counts the confirmed transactions that involve the address.",
    result: "{\"address\": \"str\", \"balance\": n, \"spendable\": n, \"immature\": n, \
        \"pending\": n, \"being_spent\": n, \"transactions\": n} (object)",
    run: getaddressbalance,
};

pub(crate) const GETNEWADDRESS: Method = Method {
    name: "getnewaddress",
    params: &[
        optional("label", Kind::Text, "The label for the address (default: empty)"),
        ADDRESS_TYPE,
    ],
    description: "Returns a new address for receiving payments.",
    result: "\"str\" (string) the address",
    run: getnewaddress,
};

pub(crate) const GETRAWCHANGEADDRESS: Method = Method {
    name: "getrawchangeaddress",
    params: &[ADDRESS_TYPE],
    description: "Returns a new change address, for use with raw transactions.",
    result: "\"str\" (string) the address",
    run: getrawchangeaddress,
};

pub(crate) const LISTADDRESSES: Method = Method {
    name: "listaddresses",
    params: &[optional(
        "include_change",
        Kind::Boolean,
        "Include change addresses (default: false)",
    )],
    description: "Quarry: lists the wallet's addresses on this network, in order of creation.",
    result: "[\"str\", ...] (array)",
    run: listaddresses,
};

pub(crate) const GETADDRESSINFO: Method = Method {
    name: "getaddressinfo",
    params: &[ANY_ADDRESS],
    description: "Returns the wallet's information about an address.",
    result: "{\"address\": \"str\", \"scriptPubKey\": \"hex\", \"ismine\": true|false, \
        \"solvable\": true|false, \"desc\"?: \"str\", \"parent_desc\"?: \"str\", \
        \"iswatchonly\": false, \"isscript\": false, \"iswitness\": false, \"pubkey\"?: \"hex\", \
        \"iscompressed\"?: true, \"ischange\": true|false, \"timestamp\"?: n, \
        \"hdkeypath\"?: \"str\", \"hdmasterfingerprint\"?: \"hex\", \"labels\": [\"str\", ...]} \
        (object)",
    run: getaddressinfo,
};

pub(crate) const SETLABEL: Method = Method {
    name: "setlabel",
    params: &[
        required("address", Kind::Text, "The address, which need not belong to the wallet"),
        required("label", Kind::Text, "The label"),
    ],
    description: "Sets the label of an address.",
    result: "null",
    run: setlabel,
};

pub(crate) const LISTLABELS: Method = Method {
    name: "listlabels",
    params: &[optional(
        "purpose",
        Kind::Text,
        "\"receive\" for labels of wallet addresses, \"send\" for labels of other addresses \
         (default: both)",
    )],
    description: "Lists all labels.",
    result: "[\"str\", ...] (array)",
    run: listlabels,
};

pub(crate) const GETADDRESSESBYLABEL: Method = Method {
    name: "getaddressesbylabel",
    params: &[required("label", Kind::Text, "The label")],
    description: "Returns the addresses that have the given label.",
    result: "{\"<address>\": {\"purpose\": \"str\"}, ...} (object)",
    run: getaddressesbylabel,
};

pub(crate) const LISTADDRESSGROUPINGS: Method = Method {
    name: "listaddressgroupings",
    params: &[],
    description: "Lists groups of wallet addresses whose common ownership is public, because they \
        were used together as inputs or change.",
    result: "[[[*, ...], ...], ...] (array) groups of [address, amount, label]",
    run: listaddressgroupings,
};

/// The number of transactions above which an address's balance is read from a loaded wallet that
/// owns the address. For a shorter history, the chain's address index is just as fast, and the call
/// need not wait for the wallet's lock.
fn many_transactions() -> usize {
    small_in_tests(2_000, 100)
}

/// The state of one address.
struct AddressBalance {
    /// The number of confirmed transactions that involve the address.
    transactions: usize,
    /// The value of the address's confirmed coins.
    confirmed: Amount,
    /// The spendable and immature amounts, and those that mempool transactions add and spend.
    breakdown: Balances,
}

/// Reads the balance of any address, from a wallet or from the chain's address index. The mempool
/// is read first, so a wallet may already have a block that confirms one of its transactions. That
/// transaction counts only once, as confirmed.
fn address_balance(context: &RpcContext, address: PubkeyHash) -> Result<AddressBalance, RpcError> {
    let (pending, reader) =
        context.mempool_and_view(move |pool| pool.address_transactions(&address))?;
    let has_long_history =
        reader.each_history_since(&address, 0).nth(many_transactions()).is_some();
    let involved = AddressCoins::involved(&pending);

    let query = |store: &TxStore| store.address_coins(address, &involved);
    if has_long_history
        && let Some((transactions, coins)) =
            context.wallet.find_in_stores(&context.wallet_context(), &address, query)
    {
        let (confirmed, breakdown) = coins.balances(&pending)?;
        return Ok(AddressBalance { transactions, confirmed, breakdown });
    }

    let balance_context = BalanceContext {
        tip_height: reader.tip().height,
        coinbase_maturity: quarry_wallet::coinbase_confirmations(context.spec()),
    };
    let coins =
        AddressCoins::read(balance_context, address, reader.each_address_coin(&address), &involved);
    let transactions = db_read(reader.history_len(&address))?;
    let (confirmed, breakdown) = db_read(coins)?.balances(&pending)?;
    Ok(AddressBalance { transactions, confirmed, breakdown })
}

fn getaddressbalance(call: &Call<'_>) -> RpcResult {
    let address = call.args.required_address("address", call.context.spec().address_version)?;
    let AddressBalance { transactions, confirmed, breakdown } =
        address_balance(call.context, address)?;
    Ok(json!(GetAddressBalance {
        address: call.context.address(address),
        balance: DecimalAmount(confirmed),
        spendable: DecimalAmount(breakdown.spendable),
        immature: DecimalAmount(breakdown.immature),
        pending: DecimalAmount(breakdown.pending),
        being_spent: DecimalAmount(breakdown.being_spent),
        transactions,
    }))
}

fn check_address_type(call: &Call<'_>) -> Result<(), RpcError> {
    match call.args.text("address_type") {
        Some(kind) if kind != "legacy" => {
            let kind = excerpt(kind);
            Err(RpcError::not_found(format!(
                "Unknown address type '{kind}'; only \"legacy\" is supported"
            )))
        }
        Some(_) | None => Ok(()),
    }
}

/// The validated `label` argument, empty if omitted. Call this before modifying the wallet.
pub(crate) fn label<'a>(call: &'a Call<'_>) -> Result<&'a str, RpcError> {
    checked_label(call.args.text("label").unwrap_or_default())
}

/// Validates a label.
pub(crate) fn checked_label(label: &str) -> Result<&str, RpcError> {
    if label == ANY_LABEL {
        return Err(RpcError::new(code::WALLET_INVALID_LABEL_NAME, "Invalid label name"));
    }
    check_label(label)?;
    Ok(label)
}

fn getnewaddress(call: &Call<'_>) -> RpcResult {
    new_address(call, Branch::External, label(call)?)
}

fn getrawchangeaddress(call: &Call<'_>) -> RpcResult {
    new_address(call, Branch::Change, "")
}

/// Reveals the next unused address of the wallet's receiving or change `branch`, and gives it
/// `label` unless that is empty.
fn new_address(call: &Call<'_>, branch: Branch, label: &str) -> RpcResult {
    check_address_type(call)?;
    let context = call.wallet_context();
    // Sync first, so that an address already used by another copy of the wallet is skipped.
    let hash = call.wallet()?.with_synced(|open| Ok(draw(&context, open, branch, label)?))?;
    Ok(json!(call.context.address(hash)))
}

fn listaddresses(call: &Call<'_>) -> RpcResult {
    let with_change = call.args.boolean("include_change").unwrap_or(false);
    let coin_type = call.context.spec().coin_type;
    let wallet = call.wallet()?;
    let addresses = wallet.with_keys(|wallet| Ok(wallet.addresses(coin_type)))?;
    let listed = addresses.iter().filter(|address| with_change || !address.is_change());
    Ok(listed.map(|address| json!(call.context.address(address.hash))).collect())
}

fn getaddressinfo(call: &Call<'_>) -> RpcResult {
    let spec = call.context.spec();
    let hash = call.args.required_address("address", spec.address_version)?;
    call.wallet()?.with_keys(|wallet| {
        let owned = wallet.address(spec.coin_type, &hash);
        let descriptor = wallet.descriptor_of(&hash).filter(|_| owned.is_some());
        let is_solvable =
            descriptor.as_ref().is_some_and(|(descriptor, _)| descriptor.is_solvable());
        let mut fields = json!({
            "address": call.context.address(hash),
            "scriptPubKey": hex::encode(Script::p2pkh(&hash).as_bytes()),
            "ismine": owned.is_some(),
            "solvable": is_solvable,
            "iswatchonly": false,
            "isscript": false,
            "iswitness": false,
        });
        if let Some((descriptor, index)) = &descriptor {
            fields["desc"] = json!(descriptor.text_at(*index, spec));
            fields["parent_desc"] = json!(descriptor.to_text(spec));
            put_key(&mut fields, wallet, &hash);
        }

        let label = wallet.label(&hash);
        // As in Bitcoin Core, a labelled address is assumed to have been shared and is not change.
        let is_change = owned.as_ref().is_some_and(OwnedAddress::is_change) && label.is_none();
        fields["ischange"] = json!(is_change);
        if let Some(owned) = &owned {
            fields["timestamp"] = json!(owned.created);
        }
        let is_receiving = owned.as_ref().is_some_and(|owned| !owned.is_change());
        fields["labels"] = match label {
            Some(label) => json!([label]),
            None if is_receiving => json!([""]),
            None => json!([]),
        };
        Ok(fields)
    })
}

/// Adds the address's public key and its BIP32 origin to the result of `getaddressinfo`, as far as
/// the wallet knows them.
fn put_key(fields: &mut Value, wallet: &Wallet, hash: &PubkeyHash) {
    let Some(key) = wallet.public_key(hash) else {
        return;
    };
    fields["pubkey"] = json!(hex::encode(key.public.to_bytes()));
    fields["iscompressed"] = json!(true);
    let path = key.origin.path_text();
    if !path.is_empty() {
        fields["hdkeypath"] = json!(format!("m/{path}"));
        fields["hdmasterfingerprint"] = json!(hex::encode(key.origin.fingerprint));
    }
}

fn setlabel(call: &Call<'_>) -> RpcResult {
    let hash = address_of(call, call.args.required_text("address")?)?;
    let label = label(call)?;
    let wallet = call.wallet()?;
    wallet.with_keys(|wallet| Ok(wallet.set_label(&[hash], label)?))?;
    Ok(Value::Null)
}

/// Bitcoin Core's name for the purpose of an address book entry.
const fn purpose(is_mine: bool) -> &'static str {
    if is_mine { "receive" } else { "send" }
}

fn listlabels(call: &Call<'_>) -> RpcResult {
    let wanted = call.args.text("purpose").filter(|text| !text.is_empty());
    if wanted.is_some_and(|wanted| !["send", "receive", "refund"].contains(&wanted)) {
        return Err(RpcError::invalid_parameter(
            "Invalid 'purpose' argument, must be a known purpose string, typically 'send', or \
             'receive'.",
        ));
    }
    let coin_type = call.context.spec().coin_type;
    let wallet = call.wallet()?;
    let labelled = wallet.with_keys(|wallet| Ok(labelled(wallet, coin_type)))?;
    let labels: BTreeSet<String> = labelled
        .into_values()
        .filter(|entry| wanted.is_none_or(|wanted| wanted == purpose(entry.is_mine)))
        .map(|entry| entry.label)
        .collect();
    Ok(json!(labels))
}

fn getaddressesbylabel(call: &Call<'_>) -> RpcResult {
    let wanted = call.args.required_text("label")?;
    let coin_type = call.context.spec().coin_type;
    let wallet = call.wallet()?;
    let labelled = wallet.with_keys(|wallet| Ok(labelled(wallet, coin_type)))?;
    let addresses: Map<String, Value> = labelled
        .into_iter()
        .filter(|(_, entry)| trim(&entry.label) == trim(wanted))
        .map(|(hash, entry)| {
            let fields = json!({ "purpose": purpose(entry.is_mine) });
            (call.context.address(hash), fields)
        })
        .collect();
    if addresses.is_empty() {
        let wanted = excerpt(wanted);
        let message = format!("No addresses with label {wanted}");
        return Err(RpcError::new(code::WALLET_INVALID_LABEL_NAME, message));
    }
    Ok(Value::Object(addresses))
}

fn listaddressgroupings(call: &Call<'_>) -> RpcResult {
    let coin_type = call.context.spec().coin_type;
    call.wallet()?.with_synced(|open| {
        let labels = labelled(open.wallet, coin_type);
        let entry = |(hash, balance): (PubkeyHash, Amount)| {
            let mut fields = vec![json!(call.context.address(hash)), amount(balance)];
            fields.extend(labels.get(&hash).map(|entry| json!(entry.label)));
            Value::Array(fields)
        };
        let mut groups = Vec::new();
        for group in groupings(open) {
            groups.push(Value::Array(group.into_iter().map(entry).collect()));
        }
        Ok(Value::Array(groups))
    })
}

/// Parses an array of addresses.
pub(crate) fn parse_addresses(
    call: &Call<'_>,
    list: &[Value],
) -> Result<Vec<PubkeyHash>, RpcError> {
    let version = call.context.spec().address_version;
    let parse = |value: &Value| {
        let text =
            value.as_str().ok_or_else(|| RpcError::wrong_type("addresses must be strings"))?;
        listed_address(text, version)
    };
    list.iter().map(parse).collect()
}

/// Collects addresses into a set, rejecting duplicates.
pub(crate) fn unique_addresses(
    call: &Call<'_>,
    hashes: impl IntoIterator<Item = PubkeyHash>,
) -> Result<HashSet<PubkeyHash>, RpcError> {
    let mut seen = HashSet::new();
    for hash in hashes {
        if !seen.insert(hash) {
            let address = call.context.address(hash);
            let message = format!("Invalid parameter, duplicated address: {address}");
            return Err(RpcError::invalid_parameter(message));
        }
    }
    Ok(seen)
}

/// Parses a recipient address. The word `data`, with which Bitcoin Core clients request an
/// `OP_RETURN` output, gets an error of its own.
pub(crate) fn address_of(call: &Call<'_>, text: &str) -> Result<PubkeyHash, RpcError> {
    if text == "data" {
        return Err(RpcError::invalid_parameter("data outputs are not supported on this chain"));
    }
    listed_address(text, call.context.spec().address_version)
}
