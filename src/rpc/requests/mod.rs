//! The calls that Quarry's own commands and its lab make, with one function for each.
//!
//! A function takes the method's name and result type from its definition, so the compiler checks
//! both. [`Client::get`](crate::Client::get) sends the [`Request`] that it returns.

mod blockchain;
mod control;
mod mempool;
mod mining;
mod network;
mod wallet;

use std::marker::PhantomData;

use quarry_core::primitives::Amount;
use serde::de::IgnoredAny;
use serde_json::{Number, Value};

use crate::schema::method::Method;
use crate::schema::output::Output;

pub use blockchain::{
    getbestblockhash, getblock, getblock_hex, getblock_with_transactions, getblockchaininfo,
    getblockcount, getblockhash, getblockheader, getblockheader_hex, gettxout, scantxoutset,
};
pub use control::{RestoreSnapshotParams, restoresnapshot, savesnapshot, stop, uptime};
pub use mempool::{
    getmempoolancestors, getmempoolinfo, getrawmempool, getrawtransaction_decoded,
    getrawtransaction_hex, getrawtransaction_in_block, gettxspendingprevout, sendrawtransaction,
    sendrawtransaction_any_fee, testmempoolaccept_any_fee,
};
pub use mining::{
    ReorgParams, faucet, generateblock, generatetoaddress, generatetoaddress_batch,
    getblocktemplate, getmininginfo, getminingstatus, reorg, sethashrate, sethashrate_zero,
    submitblock, submitblock_batch,
};
pub use network::{
    AddNodeCommand, addnode, clearbanned, disconnectnode, getaddednodeinfo, getconnectioncount,
    getnetworkinfo, getnodeinfo, getpeerinfo, leaseallowedpeers, listbanned, setallowedpeers,
    setban_add, setban_remove, setlinks, setnetworkactive,
};
pub use wallet::{
    SendFromParams, SpentOutput, createwallet, createwallet_encrypted, getaddressbalance,
    getaddressinfo, getbalances, getnewaddress, getpayment, gettransaction, getwalletbalance,
    listaddresses, listaddresses_verbose, listpaymentchanges, listpayments, listpayments_by_id,
    listunspent, listwallets, loadwallet, mergeoutputs, sendfrom, signrawtransactionwithwallet,
    walletlock, walletpassphrase,
};

/// A call whose result is a `T`.
// It has no `Debug`, because its parameters may include a passphrase.
pub struct Request<T> {
    pub(crate) method: &'static str,
    pub(crate) params: Value,
    result: PhantomData<fn() -> T>,
}

impl<T> Request<T> {
    fn new<R: Output<Type = T>>(method: &Method<R>, params: Value) -> Self {
        Self { method: method.name, params, result: PhantomData }
    }

    /// A call of a method whose result is an enum. `params` must select `_variant`, which only
    /// proves that the result can be a `T`.
    fn for_variant<R: Output>(
        method: &Method<R>,
        _variant: fn(T) -> R::Type,
        params: Value,
    ) -> Self {
        Self { method: method.name, params, result: PhantomData }
    }

    /// The same call, for a caller that passes on the JSON exactly as the node sent it.
    #[must_use]
    pub fn as_json(&self) -> Request<Value> {
        Request { method: self.method, params: self.params.clone(), result: PhantomData }
    }

    /// The same call, for a caller that accepts any result.
    #[must_use]
    pub fn ignore_result(self) -> Request<IgnoredAny> {
        Request { method: self.method, params: self.params, result: PhantomData }
    }

    /// The name of the method.
    #[must_use]
    pub const fn method(&self) -> &'static str {
        self.method
    }
}

// A derived implementation would require `T: PartialEq`.
impl<T> PartialEq for Request<T> {
    fn eq(&self, other: &Self) -> bool {
        self.method == other.method && self.params == other.params
    }
}

/// Formats an amount as a JSON number of coins, without trailing zeros.
fn coins(amount: Amount) -> Number {
    amount.to_string().parse().expect("a decimal string is a valid JSON number")
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU32;
    use std::time::Duration;

    use quarry_core::keys::Address;
    use quarry_core::primitives::{BlockHash, OutPoint, PubkeyHash, Txid};
    use quarry_wallet::FeeRate;

    use super::*;
    use crate::methods;
    use crate::results::LinkEntry;
    use crate::schema::arguments::Arguments;

    #[track_caller]
    fn assert_binds<T>(request: Request<T>) {
        let method = methods::find(request.method).expect("the method is in the table");
        let bound = Arguments::bind(method.params, request.params, || method.usage());
        assert_eq!(bound.err().map(|error| error.message), None, "{}", method.name);
    }

    #[test]
    fn every_request_binds_to_the_parameters_of_its_method() {
        let hash = BlockHash::ZERO;
        let txid = Txid::ZERO;
        let outpoint = OutPoint { txid, vout: 0 };
        let address = Address::new(PubkeyHash::ZERO, 0);
        let address_text = address.to_string();
        let amount = Amount::MAX;
        let fee_rate = FeeRate::per_byte(1);
        let second = Duration::from_secs(1);
        let hex = "00";
        let peer = "192.0.2.7:7667";

        assert_binds(getbestblockhash());
        assert_binds(getblock(hash));
        assert_binds(getblock_hex(hash));
        assert_binds(getblock_with_transactions(hash));
        assert_binds(getblockchaininfo());
        assert_binds(getblockcount());
        assert_binds(getblockhash(0));
        assert_binds(getblockheader(hash));
        assert_binds(getblockheader_hex(hash));
        assert_binds(gettxout(outpoint));
        assert_binds(scantxoutset(&[address]));

        let restore = RestoreSnapshotParams { name: "base", clock: true, forget_ids: true };
        assert_binds(restoresnapshot(restore));
        assert_binds(savesnapshot("base"));
        assert_binds(stop());
        assert_binds(uptime());

        assert_binds(getmempoolancestors(txid));
        assert_binds(getmempoolinfo());
        assert_binds(getrawmempool());
        assert_binds(getrawtransaction_decoded(txid));
        assert_binds(getrawtransaction_hex(txid));
        assert_binds(getrawtransaction_in_block(txid, None));
        assert_binds(getrawtransaction_in_block(txid, Some(hash)));
        assert_binds(gettxspendingprevout(&[outpoint]));
        assert_binds(sendrawtransaction(hex));
        assert_binds(sendrawtransaction_any_fee(hex));
        assert_binds(testmempoolaccept_any_fee(hex));

        let txids = &[txid];
        let depth = NonZeroU32::MIN;
        assert_binds(faucet(address, amount));
        assert_binds(generateblock(&address_text, txids));
        assert_binds(generatetoaddress(1, &address_text));
        assert_binds(generatetoaddress_batch(1, &address_text, 1));
        assert_binds(getblocktemplate());
        assert_binds(getmininginfo());
        assert_binds(getminingstatus());
        assert_binds(reorg(ReorgParams {
            depth: Some(depth),
            address: Some(&address_text),
            drop: txids,
            double_spend: txids,
            unconfirm: txids,
        }));
        assert_binds(sethashrate(None));
        assert_binds(sethashrate(Some(0.5)));
        assert_binds(sethashrate_zero());
        assert_binds(submitblock(hex));
        assert_binds(submitblock_batch(hex));

        let link = LinkEntry {
            peer: "*".to_owned(),
            latency: 1.into(),
            jitter: 0.into(),
            bandwidth: None,
        };
        assert_binds(addnode(peer, AddNodeCommand::OneTry));
        assert_binds(clearbanned());
        assert_binds(disconnectnode(peer));
        assert_binds(getaddednodeinfo());
        assert_binds(getconnectioncount());
        assert_binds(getnetworkinfo());
        assert_binds(getnodeinfo());
        assert_binds(getpeerinfo());
        assert_binds(leaseallowedpeers(second));
        assert_binds(listbanned());
        assert_binds(setallowedpeers(None));
        assert_binds(setallowedpeers(Some(&[peer.to_owned()])));
        assert_binds(setban_add(peer, second));
        assert_binds(setban_remove(peer));
        assert_binds(setlinks(&[], None));
        assert_binds(setlinks(&[link], Some(u64::MAX)));
        assert_binds(setnetworkactive(true));

        let payment = SendFromParams { from: None, to: address, amount, fee_rate, id: None };
        let spent = SpentOutput { outpoint, script_pubkey: hex, amount };
        assert_binds(createwallet(""));
        assert_binds(createwallet_encrypted("", "secret"));
        assert_binds(getaddressbalance(&address_text));
        assert_binds(getaddressinfo(&address_text));
        assert_binds(getbalances());
        assert_binds(getnewaddress());
        assert_binds(getpayment(txid));
        assert_binds(gettransaction(txid));
        assert_binds(getwalletbalance(None));
        assert_binds(getwalletbalance(Some(address)));
        assert_binds(listaddresses());
        assert_binds(listaddresses_verbose());
        assert_binds(listpaymentchanges("now", NonZeroU32::MIN, second));
        assert_binds(listpayments(None));
        assert_binds(listpayments(Some(1)));
        assert_binds(listpayments_by_id("order"));
        assert_binds(listunspent(0));
        assert_binds(listwallets());
        assert_binds(loadwallet(""));
        assert_binds(mergeoutputs(None, amount, fee_rate));
        assert_binds(sendfrom(payment));
        assert_binds(sendfrom(SendFromParams {
            from: Some(address),
            id: Some("order"),
            ..payment
        }));
        assert_binds(signrawtransactionwithwallet(hex, &[spent]));
        assert_binds(walletlock());
        assert_binds(walletpassphrase("secret", second));
    }
}
