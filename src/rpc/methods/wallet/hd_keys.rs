//! `gethdkeys`: a wallet's extended keys and the descriptors that use them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::rpc::method::{Call, Kind, Method, RpcResult, optional};

pub(super) const GETHDKEYS: Method = Method {
    name: "gethdkeys",
    params: &[
        optional("options", Kind::Object, "Filter and output options").with_options(&[&[
            optional(
                "active_only",
                Kind::Boolean,
                "Only include keys of active descriptors",
            )
            .with_default("false"),
            optional(
                "private",
                Kind::Boolean,
                "Include private keys, which give full control of the funds",
            )
            .with_default("false"),
        ]]),
    ],
    description: "Lists the wallet's BIP32 keys on this network and the descriptors that use them. For the recovery phrase, the account key is listed, below which derivation is unhardened.",
    result: "[{\"xpub\": \"str\", \"has_private\": true|false, \"xprv\"?: \"str\", \"descriptors\": [{\"desc\": \"str\", \"active\": true|false}, ...]}, ...] (array)",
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
    let (listed, has_private) = call.wallet()?.keys(|wallet| {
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
    Ok(keys
        .iter()
        .map(|(key, used)| show(key, used, has_private))
        .collect())
}

fn show(key: &str, used: &Used, has_private: bool) -> Value {
    let descriptors = used.descriptors.iter();
    let descriptors: Vec<Value> = descriptors
        .map(|(text, active)| json!({ "desc": text, "active": active }))
        .collect();
    let mut rendered = json!({ "xpub": key, "has_private": has_private });
    if let Some(private) = &used.private {
        rendered["xprv"] = json!(private.as_str());
    }
    rendered["descriptors"] = json!(descriptors);
    rendered
}
