//! Importing and listing wallet descriptors.

use std::collections::{BTreeMap, BTreeSet};

use quarry_core::primitives::{OutPoint, PubkeyHash};
use quarry_core::util::input::excerpt;
use quarry_wallet::{Descriptor, DescriptorError, Import, ListedDescriptor};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::addresses::{checked_label, label};
use crate::error::{RpcError, code};
use crate::json::raw_transaction::outpoint;
use crate::json::scan_objects::{check_count, index, range_of};
use crate::schema::method::{Call, Kind, Method, RpcResult, optional, required};

/// Default number of indexes watched for a ranged descriptor (Bitcoin Core,
/// `DEFAULT_KEYPOOL_SIZE`).
const DEFAULT_RANGE: u32 = 1_000;

pub(crate) const IMPORTDESCRIPTORS: Method = Method {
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
    result: "[{\"success\": true|false, \"warnings\"?: [\"str\", ...], \"error\"?: {...}}, ...] \
        (array) one result per request",
    run: importdescriptors,
};

pub(crate) const LISTDESCRIPTORS: Method = Method {
    name: "listdescriptors",
    params: &[optional(
        "private",
        Kind::Boolean,
        "Include private keys, which give full control of the funds (default: false)",
    )],
    description: "Lists the wallet's descriptors on this network: the receive and change \
        descriptors of its recovery phrase, and any imported ones.",
    result: "{\"wallet_name\": \"str\", \"descriptors\": [{\"desc\": \"str\", \"timestamp\": n, \
        \"active\": true|false, \"internal\"?: true|false, \"range\"?: [n, n], \"next\"?: n, \
        \"next_index\"?: n}, ...]} (object)",
    run: listdescriptors,
};

/// Imports one unranged descriptor and applies the call's label to its address.
pub(crate) fn import_one(call: &Call<'_>, descriptor: Descriptor) -> RpcResult {
    let label = label(call)?;
    let wallet = call.wallet()?;
    let coin_type = call.context.spec().coin_type;
    wallet.with_keys(|wallet| {
        let hashes = descriptor.hashes(0, 1);
        let import = Import {
            descriptor,
            range: (0, 1),
            next: None,
            active: false,
            change: false,
            created: 0,
        };
        wallet.import(coin_type, &[import])?;
        if !label.is_empty() {
            wallet.set_label(&hashes, label)?;
        }
        Ok(())
    })?;
    Ok(Value::Null)
}

fn importdescriptors(call: &Call<'_>) -> RpcResult {
    let requests = call.args.list("requests").unwrap_or_default();
    check_count(requests)?;
    let coin_type = call.context.spec().coin_type;
    let wallet = call.wallet()?;
    wallet.with_keys(|wallet| {
        // A locked wallet fails the whole call rather than each request.
        if wallet.is_locked() {
            return Err(quarry_wallet::WalletError::Locked.into());
        }
        let mut responses = Vec::with_capacity(requests.len());
        for request in requests {
            let mut warnings = Vec::new();
            let done = parse_import(call, request, &mut warnings).and_then(|(imports, label)| {
                wallet.import(coin_type, &imports)?;
                if imports.iter().any(|it| wallet.is_past_next(coin_type, it)) {
                    warnings.push(
                        "next_index was not applied: the wallet has already revealed later \
                         addresses of this descriptor",
                    );
                }
                if let Some(label) = label {
                    let hashes: Vec<PubkeyHash> =
                        imports.iter().flat_map(|import| import.descriptor.hashes(0, 1)).collect();
                    wallet.set_label(&hashes, &label)?;
                }
                Ok(())
            });
            let mut response = match done {
                Ok(()) => json!({ "success": true }),
                Err(error) => json!({ "success": false, "error": error.to_json() }),
            };
            if !warnings.is_empty() {
                response["warnings"] = json!(warnings);
            }
            responses.push(response);
        }
        Ok(Value::Array(responses))
    })
}

/// Parses one import request into its imports and optional label.
fn parse_import(
    call: &Call<'_>,
    request: &Value,
    warnings: &mut Vec<&'static str>,
) -> Result<(Vec<Import>, Option<String>), RpcError> {
    let wrong = |message: &str| RpcError::wrong_type(message);
    let fields = request.as_object().ok_or_else(|| wrong("each request must be an object"))?;
    // `next` is accepted as an alias of `next_index` because `listdescriptors` outputs it. Clients
    // that share code with `importmulti` send `watchonly` and `keypool`.
    const KNOWN: [&str; 10] = [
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
    if let Some(unknown) = fields.keys().find(|name| !KNOWN.contains(&name.as_str())) {
        let rendered = excerpt(unknown);
        return Err(wrong(&format!("Unexpected key {rendered}")));
    }
    let text = fields.get("desc").and_then(Value::as_str);
    let text = text.ok_or_else(|| RpcError::invalid_parameter("Descriptor not found."))?;
    let descriptors = Descriptor::parse_checked(text, call.context.spec());
    let descriptors = descriptors.map_err(|error| match error {
        DescriptorError::Hardened => RpcError::new(
            code::WALLET_ERROR,
            "Cannot expand descriptor. Probably because of hardened derivations without private \
             keys provided",
        ),
        other => other.into(),
    })?;
    let created = match fields.get("timestamp") {
        Some(Value::String(now)) if now == "now" => call.context.now(),
        Some(time) if time.is_u64() => time.as_u64().unwrap_or_default(),
        Some(_) => {
            return Err(wrong("Expected number or \"now\" timestamp value for key"));
        }
        None => return Err(wrong("Missing required timestamp field for key")),
    };
    let flag = |name: &str| match fields.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Bool(flag)) => Ok(Some(*flag)),
        Some(_) => Err(wrong(&format!("{name} must be true or false"))),
    };
    let active = flag("active")?.unwrap_or(false);
    let internal = flag("internal")?;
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
    let range = match range {
        Some(range) => range_of(range)?,
        None => {
            warnings.extend(is_ranged.then_some("Range not given, using default keypool range"));
            (0, DEFAULT_RANGE)
        }
    };
    let next = fields.get("next_index").or_else(|| fields.get("next"));
    let next = next.filter(|next| !next.is_null());
    let next = next
        .map(|next| index(next).ok_or_else(|| wrong("next_index must be a non-negative integer")))
        .transpose()?;
    let label = match fields.get("label") {
        None | Some(Value::Null) => None,
        Some(Value::String(_)) if is_ranged => {
            return Err(RpcError::invalid_parameter("Ranged descriptors should not have a label"));
        }
        Some(Value::String(_)) if internal == Some(true) => {
            return Err(RpcError::invalid_parameter("Internal addresses should not have a label"));
        }
        Some(Value::String(label)) => Some(checked_label(label)?.to_owned()),
        Some(_) => return Err(wrong("label must be a string")),
    };
    let import = |(at, descriptor)| Import {
        descriptor,
        range,
        next,
        active,
        // The second path of a multipath descriptor is for change (BIP389).
        change: internal.unwrap_or(is_multipath && at == 1),
        created,
    };
    Ok((descriptors.into_iter().enumerate().map(import).collect(), label))
}

fn listdescriptors(call: &Call<'_>) -> RpcResult {
    let private = call.args.boolean("private").unwrap_or(false);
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
    listed.sort_by_key(|one| one.descriptor.to_text(spec));
    let show = |one: &ListedDescriptor| {
        let text = if private { one.descriptor.to_private_text(spec) } else { None };
        let text = match text {
            Some(text) => json!(text.as_str()),
            None => json!(one.descriptor.to_text(spec)),
        };
        let mut fields = json!({
            "desc": text,
            "timestamp": one.created,
            "active": one.active,
        });
        if one.active {
            fields["internal"] = json!(one.change);
        }
        if one.descriptor.is_ranged() {
            fields["range"] = json!([one.range.0, one.range.1.saturating_sub(1)]);
            fields["next"] = json!(one.next);
            fields["next_index"] = json!(one.next);
        }
        fields
    };
    let descriptors: Vec<Value> = listed.iter().map(show).collect();
    Ok(json!({ "wallet_name": wallet.loaded.name(), "descriptors": descriptors }))
}

/// Parses `[{"txid": …, "vout": …}, …]`.
pub(crate) fn outpoints(list: &[Value]) -> Result<Vec<OutPoint>, RpcError> {
    let object = |value: &Value| {
        let fields = value.as_object().ok_or_else(|| {
            RpcError::wrong_type("each outpoint must be an object with txid and vout")
        })?;
        outpoint(fields)
    };
    list.iter().map(object).collect()
}

pub(crate) const GETHDKEYS: Method = Method {
    name: "gethdkeys",
    params: &[optional("options", Kind::Object, "Filter and output options").with_options(&[&[
        optional("active_only", Kind::Boolean, "Only include keys of active descriptors")
            .with_default("false"),
        optional(
            "private",
            Kind::Boolean,
            "Include private keys, which give full control of the funds",
        )
        .with_default("false"),
    ]])],
    description: "Lists the wallet's BIP32 keys on this network and the descriptors that use \
        them. For the recovery phrase, the account key is listed, below which derivation is \
        unhardened.",
    result: "[{\"xpub\": \"str\", \"has_private\": true|false, \"xprv\"?: \"str\", \
        \"descriptors\": [{\"desc\": \"str\", \"active\": true|false}, ...]}, ...] (array)",
    run: gethdkeys,
};

/// The private key and descriptors of one extended key.
#[derive(Default)]
struct Used {
    private: Option<Zeroizing<String>>,
    /// Each descriptor and whether it is active.
    descriptors: BTreeSet<(String, bool)>,
}

fn gethdkeys(call: &Call<'_>) -> RpcResult {
    let options = call.args.options("options")?;
    let active_only = options.boolean("active_only").unwrap_or(false);
    let private = options.boolean("private").unwrap_or(false);
    let spec = call.context.spec();
    let (listed, has_private) = call.wallet()?.with_keys(|wallet| {
        let has_private = wallet.has_private_keys();
        let listed = wallet.descriptors(spec.coin_type, private && has_private)?;
        Ok((listed, has_private))
    })?;
    let mut keys: BTreeMap<String, Used> = BTreeMap::new();
    for one in listed.iter().filter(|one| one.active || !active_only) {
        let descriptor = &one.descriptor;
        let Some(key) = descriptor.extended_key(spec) else {
            continue;
        };
        let used = keys.entry(key).or_default();
        if used.private.is_none() {
            used.private = descriptor.extended_private_key(spec);
        }
        let text = descriptor.to_text(spec);
        used.descriptors.insert((text, one.active));
    }
    Ok(keys.iter().map(|(key, used)| show(key, used, has_private)).collect())
}

fn show(key: &str, used: &Used, has_private: bool) -> Value {
    let descriptors = used.descriptors.iter();
    let descriptors: Vec<Value> =
        descriptors.map(|(text, active)| json!({ "desc": text, "active": active })).collect();
    let mut rendered = json!({ "xpub": key, "has_private": has_private });
    if let Some(private) = &used.private {
        rendered["xprv"] = json!(private.as_str());
    }
    rendered["descriptors"] = json!(descriptors);
    rendered
}
