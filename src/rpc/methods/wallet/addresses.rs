//! Address and label methods.

use std::collections::{BTreeSet, HashSet};

use quarry_core::primitives::{Amount, PubkeyHash, Script};
use quarry_core::util::input::{excerpt, trim};
use quarry_core::util::limits::small_in_tests;
use quarry_wallet::service::LoadedWallet;
use quarry_wallet::service::addresses::{draw, groupings, labelled};
use quarry_wallet::{
    AddressCoins, BalanceContext, Balances, Branch, OwnedAddress, TxStore, check_label,
};
use serde_json::Value;

use crate::context::RpcContext;
use crate::error::{RpcError, code, db_read};
use crate::json::raw_transaction::listed_address;
use crate::results::{
    AddressEntry, AddressPurpose, DecimalAmount, GetAddressBalance, GetAddressInfo,
    GetAddressesByLabel, GroupedAddress, LabelledAddress, ListAddressGroupings, ListAddresses,
    ListAddressesResult, ListLabels, NewAddress, OrderedMap,
};
use crate::schema::method::{
    Call, DefaultValue, Kind, Method, Param, RpcResult, optional, required,
};

/// The wildcard label, which cannot be assigned to an address.
pub(super) const ANY_LABEL: &str = "*";

/// The only address type on this chain.
const LEGACY: &str = "legacy";

const ANY_ADDRESS: Param = required("address", Kind::Text, "Any address on this network");
const ADDRESS_TYPE: Param =
    optional("address_type", Kind::Text, "Must be \"legacy\", the only address type on this chain")
        .with_default(DefaultValue::Text(LEGACY));
pub(super) const LABEL: Param =
    optional("label", Kind::Text, "The label for the address").with_default(DefaultValue::Text(""));

pub(crate) const GETADDRESSBALANCE: Method<GetAddressBalance> = Method {
    name: "getaddressbalance",
    params: &[ANY_ADDRESS],
    description: "Quarry: returns the balance of any address.",
    run: getaddressbalance,
};

pub(crate) const GETNEWADDRESS: Method<NewAddress> = Method {
    name: "getnewaddress",
    params: &[LABEL, ADDRESS_TYPE],
    description: "Returns a new address for receiving payments.",
    run: getnewaddress,
};

pub(crate) const GETRAWCHANGEADDRESS: Method<NewAddress> = Method {
    name: "getrawchangeaddress",
    params: &[ADDRESS_TYPE],
    description: "Returns a new change address, for use with raw transactions.",
    run: getrawchangeaddress,
};

pub(crate) const LISTADDRESSES: Method<ListAddressesResult> = Method {
    name: "listaddresses",
    params: &[
        optional("include_change", Kind::Boolean, "Include change addresses")
            .with_default(DefaultValue::Boolean(false)),
        optional("verbose", Kind::Boolean, "Return an object for each address")
            .with_default(DefaultValue::Boolean(false)),
    ],
    description: "Quarry: lists the addresses of the wallet, which need not be loaded, on this \
        network, in order of creation.",
    run: listaddresses,
};

pub(crate) const GETADDRESSINFO: Method<GetAddressInfo> = Method {
    name: "getaddressinfo",
    params: &[ANY_ADDRESS],
    description: "Returns the wallet's information about an address.",
    run: getaddressinfo,
};

pub(crate) const SETLABEL: Method<()> = Method {
    name: "setlabel",
    params: &[
        required("address", Kind::Text, "The address, which need not belong to the wallet"),
        required("label", Kind::Text, "The label"),
    ],
    description: "Sets the label of an address.",
    run: setlabel,
};

pub(crate) const LISTLABELS: Method<ListLabels> = Method {
    name: "listlabels",
    params: &[optional(
        "purpose",
        Kind::Text,
        "\"receive\" for labels of wallet addresses, \"send\" for labels of other addresses \
         (default: both)",
    )],
    description: "Lists all labels.",
    run: listlabels,
};

pub(crate) const GETADDRESSESBYLABEL: Method<GetAddressesByLabel> = Method {
    name: "getaddressesbylabel",
    params: &[required("label", Kind::Text, "The label")],
    description: "Returns the addresses that have the given label.",
    run: getaddressesbylabel,
};

pub(crate) const LISTADDRESSGROUPINGS: Method<ListAddressGroupings> = Method {
    name: "listaddressgroupings",
    params: &[],
    description: "Lists groups of wallet addresses whose common ownership is public, because they \
        were used together as inputs or change.",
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

fn getaddressbalance(call: &Call<'_>) -> RpcResult<GetAddressBalance> {
    let address = call.args.required_address("address", call.context.spec().address_version)?;
    let AddressBalance { transactions, confirmed, breakdown } =
        address_balance(call.context, address)?;
    Ok(GetAddressBalance {
        address: call.context.address(address),
        balance: DecimalAmount(confirmed),
        spendable: DecimalAmount(breakdown.spendable),
        immature: DecimalAmount(breakdown.immature),
        pending: DecimalAmount(breakdown.pending),
        being_spent: DecimalAmount(breakdown.being_spent),
        transactions,
    })
}

fn check_address_type(call: &Call<'_>) -> Result<(), RpcError> {
    let kind = call.args.text_or_default("address_type")?;
    if kind != LEGACY {
        let kind = excerpt(kind);
        let message = format!("Unknown address type '{kind}'; only \"{LEGACY}\" is supported");
        return Err(RpcError::not_found(message));
    }
    Ok(())
}

/// The validated `label` argument, or its default. Call this before modifying the wallet.
pub(crate) fn label<'a>(call: &'a Call<'_>) -> Result<&'a str, RpcError> {
    checked_label(call.args.text_or_default("label")?)
}

/// Validates a label.
pub(crate) fn checked_label(label: &str) -> Result<&str, RpcError> {
    if label == ANY_LABEL {
        return Err(RpcError::new(code::WALLET_INVALID_LABEL_NAME, "Invalid label name"));
    }
    check_label(label)?;
    Ok(label)
}

fn getnewaddress(call: &Call<'_>) -> RpcResult<NewAddress> {
    new_address(call, Branch::External, label(call)?)
}

fn getrawchangeaddress(call: &Call<'_>) -> RpcResult<NewAddress> {
    new_address(call, Branch::Change, "")
}

/// Reveals the next unused address of the wallet's receiving or change `branch`, and gives it
/// `label` unless that is empty.
fn new_address(call: &Call<'_>, branch: Branch, label: &str) -> RpcResult<NewAddress> {
    check_address_type(call)?;
    let context = call.wallet_context();
    // Sync first, so that an address already used by another copy of the wallet is skipped.
    let hash = call.wallet()?.with_synced(|open| Ok(draw(&context, open, branch, label)?))?;
    Ok(NewAddress(call.context.address(hash)))
}

fn listaddresses(call: &Call<'_>) -> RpcResult<ListAddressesResult> {
    let with_change = call.args.boolean_or_default("include_change")?;
    let spec = call.context.spec();
    let read = |wallet: &LoadedWallet| wallet.with_keys(|keys| keys.addresses(spec.coin_type));
    let addresses = call.context.wallet.with_any(call.wallet, read)??;
    let listed = addresses.iter().filter(|address| with_change || !address.is_change());
    if call.args.boolean_or_default("verbose")? {
        let entries = listed.map(|address| AddressEntry::new(address, spec.address_version));
        return Ok(ListAddressesResult::Verbose(entries.collect()));
    }
    let plain = listed.map(|address| call.context.address(address.hash));
    Ok(ListAddressesResult::Plain(ListAddresses(plain.collect())))
}

fn getaddressinfo(call: &Call<'_>) -> RpcResult<GetAddressInfo> {
    let spec = call.context.spec();
    let hash = call.args.required_address("address", spec.address_version)?;
    call.wallet()?.with_keys(|wallet| {
        let owned = wallet.address(spec.coin_type, &hash);
        let descriptor = wallet.descriptor_of(&hash).filter(|_| owned.is_some());
        let descriptor = descriptor.as_ref();
        let key = descriptor.and_then(|_| wallet.public_key(&hash));
        let origin =
            key.as_ref().map(|key| &key.origin).filter(|origin| !origin.path_text().is_empty());

        let label = wallet.label(&hash);
        // As in Bitcoin Core, a labelled address is assumed to have been shared and is not change.
        let is_change = owned.as_ref().is_some_and(OwnedAddress::is_change) && label.is_none();
        let is_receiving = owned.as_ref().is_some_and(|owned| !owned.is_change());
        let labels = match label {
            Some(label) => vec![label.to_owned()],
            None if is_receiving => vec![String::new()],
            None => Vec::new(),
        };
        Ok(GetAddressInfo {
            address: call.context.address(hash),
            script_pubkey: hex::encode(Script::p2pkh(&hash).as_bytes()),
            ismine: owned.is_some(),
            solvable: descriptor.is_some_and(|(descriptor, _)| descriptor.is_solvable()),
            iswatchonly: false,
            isscript: false,
            iswitness: false,
            desc: descriptor.map(|(descriptor, index)| descriptor.text_at(*index, spec)),
            parent_desc: descriptor.map(|(descriptor, _)| descriptor.to_text(spec)),
            pubkey: key.as_ref().map(|key| hex::encode(key.public.to_bytes())),
            iscompressed: key.is_some().then_some(true),
            hdkeypath: origin.map(|origin| format!("m/{}", origin.path_text())),
            hdmasterfingerprint: origin.map(|origin| hex::encode(origin.fingerprint)),
            ischange: is_change,
            timestamp: owned.as_ref().map(|owned| owned.created),
            labels,
        })
    })
}

fn setlabel(call: &Call<'_>) -> RpcResult<()> {
    let hash = address_of(call, call.args.required_text("address")?)?;
    let label = label(call)?;
    let wallet = call.wallet()?;
    wallet.with_keys(|wallet| Ok(wallet.set_label(&[hash], label)?))?;
    Ok(())
}

const fn purpose(is_mine: bool) -> AddressPurpose {
    if is_mine { AddressPurpose::Receive } else { AddressPurpose::Send }
}

fn listlabels(call: &Call<'_>) -> RpcResult<ListLabels> {
    let wanted: &[AddressPurpose] = match call.args.text("purpose") {
        None | Some("") => &[AddressPurpose::Receive, AddressPurpose::Send],
        Some("receive") => &[AddressPurpose::Receive],
        Some("send") => &[AddressPurpose::Send],
        // Bitcoin Core knows this purpose, but no address here has it.
        Some("refund") => &[],
        Some(_) => {
            return Err(RpcError::invalid_parameter(
                "Invalid 'purpose' argument, must be a known purpose string, typically 'send', or \
                 'receive'.",
            ));
        }
    };
    let coin_type = call.context.spec().coin_type;
    let wallet = call.wallet()?;
    let labelled = wallet.with_keys(|wallet| Ok(labelled(wallet, coin_type)))?;
    let labels: BTreeSet<String> = labelled
        .into_values()
        .filter(|entry| wanted.contains(&purpose(entry.is_mine)))
        .map(|entry| entry.label)
        .collect();
    Ok(ListLabels(labels))
}

fn getaddressesbylabel(call: &Call<'_>) -> RpcResult<GetAddressesByLabel> {
    let wanted = call.args.required_text("label")?;
    let coin_type = call.context.spec().coin_type;
    let wallet = call.wallet()?;
    let labelled = wallet.with_keys(|wallet| Ok(labelled(wallet, coin_type)))?;
    let addresses: Vec<(String, LabelledAddress)> = labelled
        .into_iter()
        .filter(|(_, entry)| trim(&entry.label) == trim(wanted))
        .map(|(hash, entry)| {
            (call.context.address(hash), LabelledAddress { purpose: purpose(entry.is_mine) })
        })
        .collect();
    if addresses.is_empty() {
        let wanted = excerpt(wanted);
        let message = format!("No addresses with label {wanted}");
        return Err(RpcError::new(code::WALLET_INVALID_LABEL_NAME, message));
    }
    Ok(GetAddressesByLabel(OrderedMap(addresses)))
}

fn listaddressgroupings(call: &Call<'_>) -> RpcResult<ListAddressGroupings> {
    let coin_type = call.context.spec().coin_type;
    call.wallet()?.with_synced(|open| {
        let labels = labelled(open.wallet, coin_type);
        let entry = |(hash, balance): (PubkeyHash, Amount)| {
            let address = call.context.address(hash);
            let balance = DecimalAmount(balance);
            match labels.get(&hash) {
                Some(entry) => GroupedAddress::Labelled(address, balance, entry.label.clone()),
                None => GroupedAddress::Unlabelled(address, balance),
            }
        };
        let mut groups = Vec::new();
        for group in groupings(open) {
            groups.push(group.into_iter().map(entry).collect());
        }
        Ok(ListAddressGroupings(groups))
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
