//! Descriptor methods that need no wallet.

use quarry_wallet::Descriptor;

use crate::error::RpcError;
use crate::json::scan_objects::{UNRANGED, check_length, parse_range};
use crate::results::{DeriveAddressesResult, GetDescriptorInfo};
use crate::schema::method::{Call, Kind, Method, RpcResult, optional, required};

pub(crate) const GETDESCRIPTORINFO: Method<GetDescriptorInfo> = Method {
    name: "getdescriptorinfo",
    params: &[required("descriptor", Kind::Text, "The descriptor")],
    description: "Analyzes a descriptor and returns its public form and checksum.",
    run: getdescriptorinfo,
};

pub(crate) const DERIVEADDRESSES: Method<DeriveAddressesResult> = Method {
    name: "deriveaddresses",
    params: &[
        required("descriptor", Kind::Text, "The descriptor, with checksum"),
        optional(
            "range",
            Kind::IntegerOrList,
            "For a ranged descriptor, the range to derive: end or [begin, end]",
        ),
    ],
    description: "Derives the addresses of a descriptor.",
    run: deriveaddresses,
};

fn getdescriptorinfo(call: &Call<'_>) -> RpcResult<GetDescriptorInfo> {
    let text = call.args.required_text("descriptor")?;
    let spec = call.context.spec();
    let descriptors = Descriptor::parse_all(text, spec)?;
    let texts: Vec<String> =
        descriptors.iter().map(|descriptor| descriptor.to_text(spec)).collect();
    Ok(GetDescriptorInfo {
        descriptor: texts.first().cloned().expect("a descriptor has at least one path"),
        checksum: Descriptor::checksum_of(text)?,
        isrange: descriptors.iter().any(Descriptor::is_ranged),
        issolvable: descriptors.iter().any(Descriptor::is_solvable),
        hasprivatekeys: descriptors.iter().any(Descriptor::has_secret),
        multipath_expansion: (texts.len() > 1).then_some(texts),
    })
}

fn deriveaddresses(call: &Call<'_>) -> RpcResult<DeriveAddressesResult> {
    let text = call.args.required_text("descriptor")?;
    let descriptors = Descriptor::parse_checked(text, call.context.spec())?;
    let is_ranged = descriptors.iter().any(Descriptor::is_ranged);
    let range = match call.args.any("range") {
        Some(range) if is_ranged => parse_range(range)?,
        Some(_) => {
            return Err(RpcError::invalid_parameter(
                "Range should not be specified for an un-ranged descriptor",
            ));
        }
        None if is_ranged => {
            return Err(RpcError::invalid_parameter(
                "Range must be specified for a ranged descriptor",
            ));
        }
        None => UNRANGED,
    };
    check_length(&descriptors, &range)?;

    let addresses_of = |descriptor: &Descriptor| -> Vec<String> {
        let hashes = descriptor.hashes(range.start, range.end);
        hashes.into_iter().map(|hash| call.context.address(hash)).collect()
    };
    match descriptors.as_slice() {
        [descriptor] => Ok(DeriveAddressesResult::SinglePath(addresses_of(descriptor))),
        multipath => {
            Ok(DeriveAddressesResult::Multipath(multipath.iter().map(addresses_of).collect()))
        }
    }
}
