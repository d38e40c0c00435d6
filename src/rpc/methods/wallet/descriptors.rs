//! Importing and listing wallet descriptors.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use quarry_core::consensus::ChainSpec;
use quarry_core::primitives::PubkeyHash;
use quarry_core::util::input::excerpt;
use quarry_wallet::{Descriptor, DescriptorError, Import, ListedDescriptor, Wallet, WalletError};
use serde_json::{Map, Value};
use zeroize::Zeroizing;

use super::addresses::{checked_label, label};
use crate::error::{RpcError, code};
use crate::json::scan_objects::{UNRANGED, check_count, first_hash, parse_index, parse_range};
use crate::results::{
    HdKeyDescriptor, HdKeyEntry, ImportDescriptorsEntry, ImportFailure, ListDescriptors,
    WalletDescriptor,
};
use crate::schema::method::{Call, DefaultValue, Kind, Method, RpcResult, optional, required};

/// The indexes watched by default for a ranged descriptor (Bitcoin Core, `DEFAULT_KEYPOOL_SIZE`).
const DEFAULT_RANGE: Range<u32> = 0..1_000;

/// The members of an import request. `next` is accepted as an alias of `next_index` because
/// `listdescriptors` outputs it. Clients that share code with `importmulti` send `watchonly` and
/// `keypool`.
const REQUEST_KEYS: [&str; 10] = [
    "desc",
    "active",
    "range",
    "next",
    "next_index",
    "timestamp",
    "internal",
    "label",
    "watchonly",
    "keypool",
];

pub(crate) const IMPORTDESCRIPTORS: Method<Vec<ImportDescriptorsEntry>> = Method {
    name: "importdescriptors",
    params: &[required(
        "requests",
        Kind::List,
        "Objects with `desc` (pkh(KEY), addr(ADDRESS) or raw(HEX), with checksum) and \
         `timestamp` (Unix time or \"now\"), and optionally `active`, `range` (end or [begin, \
         end], adding up to 20000 indexes), `next_index`, `internal` (for change) and `label`. \
         `watchonly` and `keypool` are accepted and ignored, as in Bitcoin Core",
    )],
    description: "Imports descriptors. A wallet with private keys accepts only private \
        descriptors, and a watch-only wallet only public ones. Their history is found \
        immediately through the address index. Imports cannot be restored from the recovery \
        phrase.",
    run: importdescriptors,
};

pub(crate) const LISTDESCRIPTORS: Method<ListDescriptors> = Method {
    name: "listdescriptors",
    params: &[optional(
        "private",
        Kind::Boolean,
        "Include private keys, which give full control of the funds",
    )
    .with_default(DefaultValue::Boolean(false))],
    description: "Lists the wallet's descriptors on this network: the receive and change \
        descriptors of its recovery phrase, and any imported ones.",
    run: listdescriptors,
};

pub(crate) const GETHDKEYS: Method<Vec<HdKeyEntry>> = Method {
    name: "gethdkeys",
    params: &[optional("options", Kind::Object, "Filter and output options").with_options(&[&[
        optional("active_only", Kind::Boolean, "Only include keys of active descriptors")
            .with_default(DefaultValue::Boolean(false)),
        optional(
            "private",
            Kind::Boolean,
            "Include private keys, which give full control of the funds",
        )
        .with_default(DefaultValue::Boolean(false)),
    ]])],
    description: "Lists the wallet's BIP32 keys on this network and the descriptors that use \
        them. For the recovery phrase, the account key is listed, below which derivation is \
        unhardened.",
    run: gethdkeys,
};

/// Imports one unranged descriptor and applies the call's label to its address.
pub(crate) fn import_one(call: &Call<'_>, descriptor: Descriptor) -> RpcResult<()> {
    let label = label(call)?;
    let wallet = call.wallet()?;
    let coin_type = call.context.spec().coin_type;
    wallet.with_keys(|wallet| {
        let hash = first_hash(&descriptor);
        let import = Import {
            descriptor,
            range: (UNRANGED.start, UNRANGED.end),
            next: None,
            active: false,
            change: false,
            created: 0,
        };
        wallet.import(coin_type, &[import])?;
        if !label.is_empty() {
            wallet.set_label(hash.as_slice(), label)?;
        }
        Ok(())
    })
}

fn importdescriptors(call: &Call<'_>) -> RpcResult<Vec<ImportDescriptorsEntry>> {
    let requests = call.args.list("requests").unwrap_or_default();
    check_count(requests)?;
    call.wallet()?.with_keys(|wallet| {
        // A locked wallet fails the whole call rather than each request.
        if wallet.is_locked() {
            return Err(WalletError::Locked.into());
        }
        let mut responses = Vec::with_capacity(requests.len());
        for request in requests {
            let mut warnings = Vec::new();
            let error = import_request(call, wallet, request, &mut warnings).err();
            responses.push(ImportDescriptorsEntry {
                success: error.is_none(),
                error: error.map(|RpcError { code, message }| ImportFailure { code, message }),
                warnings: (!warnings.is_empty()).then_some(warnings),
            });
        }
        Ok(responses)
    })
}

/// Executes one request of `importdescriptors`. Its warnings are added to `warnings`, because they
/// are reported even if the request fails.
fn import_request(
    call: &Call<'_>,
    wallet: &mut Wallet,
    request: &Value,
    warnings: &mut Vec<&'static str>,
) -> Result<(), RpcError> {
    let coin_type = call.context.spec().coin_type;
    let (imports, label) = parse_import(call, request, warnings)?;
    wallet.import(coin_type, &imports)?;
    if imports.iter().any(|import| wallet.is_past_next(coin_type, import)) {
        warnings.push(
            "next_index was not applied: the wallet has already revealed later \
             addresses of this descriptor",
        );
    }
    if let Some(label) = label {
        let hashes: Vec<PubkeyHash> =
            imports.iter().filter_map(|import| first_hash(&import.descriptor)).collect();
        wallet.set_label(&hashes, &label)?;
    }
    Ok(())
}

/// Parses one import request. Returns an import for each path of its descriptor, and the label if
/// the request has one.
fn parse_import(
    call: &Call<'_>,
    request: &Value,
    warnings: &mut Vec<&'static str>,
) -> Result<(Vec<Import>, Option<String>), RpcError> {
    let fields = request
        .as_object()
        .ok_or_else(|| RpcError::wrong_type("each request must be an object"))?;
    if let Some(unknown) = fields.keys().find(|name| !REQUEST_KEYS.contains(&name.as_str())) {
        return Err(RpcError::wrong_type(format!("Unexpected key {}", excerpt(unknown))));
    }
    let descriptors = parse_descriptors(fields, call.context.spec())?;
    let created = parse_timestamp(call, fields)?;
    let active = parse_flag(fields, "active")?.unwrap_or(false);
    let internal = parse_flag(fields, "internal")?;

    let is_ranged = descriptors.iter().any(Descriptor::is_ranged);
    let is_multipath = descriptors.len() > 1;
    let range = fields.get("range").filter(|range| !range.is_null());
    if range.is_some() && !is_ranged {
        return Err(RpcError::invalid_parameter(
            "Range should not be specified for an un-ranged descriptor",
        ));
    }
    if active && !is_ranged {
        return Err(RpcError::invalid_parameter("Active descriptors must be ranged"));
    }
    if is_multipath && internal.is_some() {
        return Err(RpcError::invalid_parameter(
            "Cannot have multipath descriptor while also specifying 'internal'",
        ));
    }
    if is_ranged && range.is_none() {
        warnings.push("Range not given, using default keypool range");
    }

    let range = range.map(parse_range).transpose()?.unwrap_or(DEFAULT_RANGE);
    let next = parse_next_index(fields)?;
    let label = match fields.get("label") {
        None | Some(Value::Null) => None,
        Some(Value::String(_)) if is_ranged => {
            return Err(RpcError::invalid_parameter("Ranged descriptors should not have a label"));
        }
        Some(Value::String(_)) if internal == Some(true) => {
            return Err(RpcError::invalid_parameter("Internal addresses should not have a label"));
        }
        Some(Value::String(label)) => Some(checked_label(label)?.to_owned()),
        Some(_) => return Err(RpcError::wrong_type("label must be a string")),
    };

    let imports = descriptors
        .into_iter()
        .enumerate()
        .map(|(path_index, descriptor)| Import {
            descriptor,
            range: (range.start, range.end),
            next,
            active,
            // The second path of a multipath descriptor is for change (BIP389).
            change: internal.unwrap_or(is_multipath && path_index == 1),
            created,
        })
        .collect();
    Ok((imports, label))
}

fn parse_descriptors(
    fields: &Map<String, Value>,
    spec: &ChainSpec,
) -> Result<Vec<Descriptor>, RpcError> {
    let Some(Value::String(text)) = fields.get("desc") else {
        return Err(RpcError::invalid_parameter("Descriptor not found."));
    };
    Descriptor::parse_checked(text, spec).map_err(|error| match error {
        DescriptorError::Hardened => RpcError::new(
            code::WALLET_ERROR,
            "Cannot expand descriptor. Probably because of hardened derivations without private \
             keys provided",
        ),
        other => other.into(),
    })
}

/// Reads a request's `timestamp`, which is a Unix time or "now".
fn parse_timestamp(call: &Call<'_>, fields: &Map<String, Value>) -> Result<u64, RpcError> {
    match fields.get("timestamp") {
        Some(Value::String(text)) if text == "now" => Ok(call.context.now()),
        Some(time) => time.as_u64().ok_or_else(|| {
            RpcError::wrong_type("Expected number or \"now\" timestamp value for key")
        }),
        None => Err(RpcError::wrong_type("Missing required timestamp field for key")),
    }
}

fn parse_flag(fields: &Map<String, Value>, name: &str) -> Result<Option<bool>, RpcError> {
    match fields.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Bool(flag)) => Ok(Some(*flag)),
        Some(_) => Err(RpcError::wrong_type(format!("{name} must be true or false"))),
    }
}

fn parse_next_index(fields: &Map<String, Value>) -> Result<Option<u32>, RpcError> {
    match fields.get("next_index").or_else(|| fields.get("next")) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => parse_index(value)
            .map(Some)
            .ok_or_else(|| RpcError::wrong_type("next_index must be a non-negative integer")),
    }
}

fn listdescriptors(call: &Call<'_>) -> RpcResult<ListDescriptors> {
    let private = call.args.boolean_or_default("private")?;
    let spec = call.context.spec();
    let wallet = call.wallet()?;
    let mut listed = wallet.with_keys(|wallet| {
        if private && !wallet.has_private_keys() {
            return Err(RpcError::new(
                code::WALLET_ERROR,
                "Can't get private descriptor string for watch-only wallets",
            ));
        }
        Ok(wallet.descriptors(spec.coin_type, private)?)
    })?;
    listed.sort_by_key(|entry| entry.descriptor.to_text(spec));

    let describe = |entry: &ListedDescriptor| {
        let private_text = if private { entry.descriptor.to_private_text(spec) } else { None };
        let desc = match private_text {
            Some(text) => text.as_str().to_owned(),
            None => entry.descriptor.to_text(spec),
        };
        let is_ranged = entry.descriptor.is_ranged();
        // The stored range is half-open, and the reported one is inclusive.
        let (first, end) = entry.range;
        let last = end.saturating_sub(1);
        WalletDescriptor {
            desc,
            timestamp: entry.created,
            active: entry.active,
            internal: entry.active.then_some(entry.change),
            range: is_ranged.then_some([first, last]),
            next: is_ranged.then_some(entry.next),
            next_index: is_ranged.then_some(entry.next),
        }
    };
    let descriptors = listed.iter().map(describe).collect();
    Ok(ListDescriptors { wallet_name: wallet.loaded.name().to_owned(), descriptors })
}

/// The private key and descriptors of one extended key.
#[derive(Default)]
struct HdKey {
    private: Option<Zeroizing<String>>,
    /// Each descriptor and whether it is active.
    descriptors: BTreeSet<(String, bool)>,
}

fn gethdkeys(call: &Call<'_>) -> RpcResult<Vec<HdKeyEntry>> {
    let options = call.args.options("options")?;
    let active_only = options.boolean_or_default("active_only")?;
    let private = options.boolean_or_default("private")?;
    let spec = call.context.spec();
    let (listed, has_private) = call.wallet()?.with_keys(|wallet| {
        let has_private = wallet.has_private_keys();
        let listed = wallet.descriptors(spec.coin_type, private && has_private)?;
        Ok((listed, has_private))
    })?;

    let mut keys: BTreeMap<String, HdKey> = BTreeMap::new();
    for entry in listed.iter().filter(|entry| entry.active || !active_only) {
        let descriptor = &entry.descriptor;
        let Some(xpub) = descriptor.extended_key(spec) else {
            continue;
        };
        let hd_key = keys.entry(xpub).or_default();
        if hd_key.private.is_none() {
            hd_key.private = descriptor.extended_private_key(spec);
        }
        let text = descriptor.to_text(spec);
        hd_key.descriptors.insert((text, entry.active));
    }
    Ok(keys.into_iter().map(|(xpub, hd_key)| describe_hd_key(xpub, hd_key, has_private)).collect())
}

fn describe_hd_key(xpub: String, hd_key: HdKey, has_private: bool) -> HdKeyEntry {
    let xprv = hd_key.private.map(|key| key.as_str().to_owned());
    let descriptors =
        hd_key.descriptors.into_iter().map(|(desc, active)| HdKeyDescriptor { desc, active });
    HdKeyEntry { xpub, has_private, xprv, descriptors: descriptors.collect() }
}
