//! Requests to a wallet. The client's URL path selects the wallet.

use std::num::NonZeroU32;
use std::time::Duration;

use quarry_core::keys::Address;
use quarry_core::primitives::{Amount, OutPoint, Txid};
use quarry_wallet::FeeRate;
use serde_json::{Value, json};

use super::{Request, coins};
use crate::methods::wallet::addresses::{
    GETADDRESSBALANCE, GETADDRESSINFO, GETNEWADDRESS, LISTADDRESSES,
};
use crate::methods::wallet::admin::{CREATEWALLET, LISTWALLETS, LOADWALLET};
use crate::methods::wallet::balances::{GETBALANCES, GETWALLETBALANCE};
use crate::methods::wallet::history::GETTRANSACTION;
use crate::methods::wallet::keys::{WALLETLOCK, WALLETPASSPHRASE};
use crate::methods::wallet::payments::{GETPAYMENT, LISTPAYMENTCHANGES, LISTPAYMENTS};
use crate::methods::wallet::raw::SIGNRAWTRANSACTIONWITHWALLET;
use crate::methods::wallet::send::{MERGEOUTPUTS, SENDFROM};
use crate::methods::wallet::unspent::LISTUNSPENT;
use crate::results::{
    AddressEntry, CreateWallet, GetAddressBalance, GetAddressInfo, GetBalances, GetTransaction,
    GetWalletBalance, ListAddresses, ListAddressesResult, ListPaymentChanges, ListPayments,
    ListWallets, LoadWallet, MergeOutputs, NewAddress, PaymentEntry, SendFrom, SignRawTransaction,
    UnspentEntry,
};

/// The parameters of [`sendfrom`].
#[derive(Debug, Clone, Copy)]
pub struct SendFromParams<'a> {
    /// The address to spend from, or `None` for the whole wallet.
    pub from: Option<Address>,
    /// The recipient.
    pub to: Address,
    /// The amount that the recipient gets.
    pub amount: Amount,
    /// The rate of the fee, which comes on top of the amount.
    pub fee_rate: FeeRate,
    /// The idempotency key.
    pub id: Option<&'a str>,
}

/// An output that the transaction of [`signrawtransactionwithwallet`] spends.
#[derive(Debug, Clone, Copy)]
pub struct SpentOutput<'a> {
    /// The output's transaction and index.
    pub outpoint: OutPoint,
    /// The output's script, in hex.
    pub script_pubkey: &'a str,
    /// The output's value.
    pub amount: Amount,
}

/// Creates and loads a wallet. The default wallet's name is empty.
pub fn createwallet(name: &str) -> Request<CreateWallet> {
    Request::new(&CREATEWALLET, json!([name]))
}

/// Like [`createwallet`], for a wallet that is encrypted with `passphrase`.
pub fn createwallet_encrypted(name: &str, passphrase: &str) -> Request<CreateWallet> {
    Request::new(&CREATEWALLET, json!({ "wallet_name": name, "passphrase": passphrase }))
}

/// The balance of any address.
pub fn getaddressbalance(address: &str) -> Request<GetAddressBalance> {
    Request::new(&GETADDRESSBALANCE, json!([address]))
}

/// What the wallet knows about an address.
pub fn getaddressinfo(address: &str) -> Request<GetAddressInfo> {
    Request::new(&GETADDRESSINFO, json!([address]))
}

/// The wallet's balances, as Bitcoin Core divides them.
pub fn getbalances() -> Request<GetBalances> {
    Request::new(&GETBALANCES, json!([]))
}

/// Generates a receiving address.
pub fn getnewaddress() -> Request<NewAddress> {
    Request::new(&GETNEWADDRESS, json!([]))
}

/// The state of a payment.
pub fn getpayment(txid: Txid) -> Request<PaymentEntry> {
    Request::new(&GETPAYMENT, json!([txid]))
}

/// A transaction of the wallet.
pub fn gettransaction(txid: Txid) -> Request<GetTransaction> {
    Request::new(&GETTRANSACTION, json!([txid]))
}

/// The balance of one of the wallet's addresses, or of the whole wallet.
pub fn getwalletbalance(address: Option<Address>) -> Request<GetWalletBalance> {
    Request::new(&GETWALLETBALANCE, json!([address.map(|address| address.to_string())]))
}

/// The wallet's receiving addresses.
pub fn listaddresses() -> Request<ListAddresses> {
    Request::for_variant(&LISTADDRESSES, ListAddressesResult::Plain, json!([]))
}

/// The wallet's receiving and change addresses, with their details.
pub fn listaddresses_verbose() -> Request<Vec<AddressEntry>> {
    let params = json!({ "include_change": true, "verbose": true });
    Request::for_variant(&LISTADDRESSES, ListAddressesResult::Verbose, params)
}

/// The payments that have changed since `cursor`. The node waits for a change for up to `timeout`,
/// which is rounded down to seconds.
pub fn listpaymentchanges(
    cursor: &str,
    confirmations: NonZeroU32,
    timeout: Duration,
) -> Request<ListPaymentChanges> {
    Request::new(&LISTPAYMENTCHANGES, json!([cursor, confirmations, timeout.as_secs()]))
}

/// The latest payments. Without a `count`, the node's default applies.
pub fn listpayments(count: Option<usize>) -> Request<ListPayments> {
    Request::new(&LISTPAYMENTS, json!([count]))
}

/// The payment with this idempotency key, or its fee bump.
pub fn listpayments_by_id(id: &str) -> Request<ListPayments> {
    Request::new(&LISTPAYMENTS, json!({ "id": id }))
}

/// The wallet's coins that have at least this many confirmations.
pub fn listunspent(confirmations: u32) -> Request<Vec<UnspentEntry>> {
    Request::new(&LISTUNSPENT, json!([confirmations]))
}

/// The names of the loaded wallets.
pub fn listwallets() -> Request<ListWallets> {
    Request::new(&LISTWALLETS, json!([]))
}

/// Loads a wallet. The default wallet's name is empty.
pub fn loadwallet(name: &str) -> Request<LoadWallet> {
    Request::new(&LOADWALLET, json!([name]))
}

/// Sends one transaction that merges outputs worth at most `up_to`. With an `address`, it both
/// spends from and pays to that address.
pub fn mergeoutputs(
    address: Option<Address>,
    up_to: Amount,
    fee_rate: FeeRate,
) -> Request<MergeOutputs> {
    let scope = address_or_wallet(address);
    Request::new(&MERGEOUTPUTS, json!([scope, scope, coins(up_to), per_byte(fee_rate)]))
}

/// Makes a payment.
pub fn sendfrom(params: SendFromParams<'_>) -> Request<SendFrom> {
    let mut list = vec![
        json!(address_or_wallet(params.from)),
        json!(params.to.to_string()),
        json!(coins(params.amount)),
        json!(per_byte(params.fee_rate)),
    ];
    list.extend(params.id.map(Value::from));
    Request::new(&SENDFROM, list.into())
}

/// Signs a serialized transaction. The node need not know the outputs in `spent`.
pub fn signrawtransactionwithwallet(
    hex: &str,
    spent: &[SpentOutput<'_>],
) -> Request<SignRawTransaction> {
    let describe = |output: &SpentOutput<'_>| {
        json!({
            "txid": output.outpoint.txid,
            "vout": output.outpoint.vout,
            "scriptPubKey": output.script_pubkey,
            "amount": output.amount.to_string(),
        })
    };
    let prevtxs: Vec<_> = spent.iter().map(describe).collect();
    Request::new(&SIGNRAWTRANSACTIONWITHWALLET, json!([hex, prevtxs]))
}

/// Locks the wallet.
pub fn walletlock() -> Request<()> {
    Request::new(&WALLETLOCK, json!([]))
}

/// Unlocks the wallet for `timeout`, which is rounded down to seconds.
pub fn walletpassphrase(passphrase: &str, timeout: Duration) -> Request<()> {
    Request::new(&WALLETPASSPHRASE, json!([passphrase, timeout.as_secs()]))
}

/// Formats a source or a destination of coins, where "*" stands for the whole wallet.
fn address_or_wallet(address: Option<Address>) -> String {
    address.map_or("*".to_owned(), |address| address.to_string())
}

/// Formats a fee rate in satoshis per byte.
fn per_byte(rate: FeeRate) -> String {
    let per_kilobyte = rate.units_per_kilobyte();
    format!("{}.{:03}", per_kilobyte / 1000, per_kilobyte % 1000)
}
