//! Wallet methods. They parse arguments and format results; `quarry_wallet::service` does the work.

pub(crate) mod addresses;
pub(crate) mod admin;
pub(crate) mod balances;
pub(crate) mod bump;
pub(crate) mod descriptors;
pub(crate) mod fees;
pub(crate) mod history;
pub(crate) mod keys;
pub(crate) mod options;
pub(crate) mod payments;
pub(crate) mod psbt;
pub(crate) mod raw;
pub(crate) mod received;
pub(crate) mod rescan;
pub(crate) mod send;
pub(crate) mod send_options;
pub(crate) mod simulate;
pub(crate) mod unspent;

use crate::schema::method::AnyMethod;

pub(crate) static METHODS: &[&AnyMethod] = &[
    &history::ABANDONTRANSACTION,
    &rescan::ABORTRESCAN,
    &admin::BACKUPWALLET,
    &bump::BUMPFEE,
    &bump::BUMPFEEBYCHILD,
    &admin::CREATEWALLET,
    &keys::DUMPPRIVKEY,
    &keys::ENCRYPTWALLET,
    &addresses::GETADDRESSBALANCE,
    &addresses::GETADDRESSESBYLABEL,
    &addresses::GETADDRESSINFO,
    &balances::GETBALANCE,
    &balances::GETBALANCES,
    &descriptors::GETHDKEYS,
    &addresses::GETNEWADDRESS,
    &addresses::GETRAWCHANGEADDRESS,
    &payments::GETPAYMENT,
    &received::GETRECEIVEDBYADDRESS,
    &received::GETRECEIVEDBYLABEL,
    &history::GETTRANSACTION,
    &balances::GETWALLETBALANCE,
    &admin::GETWALLETINFO,
    &keys::IMPORTADDRESS,
    &descriptors::IMPORTDESCRIPTORS,
    &keys::IMPORTPRIVKEY,
    &keys::IMPORTPUBKEY,
    &admin::KEYPOOLREFILL,
    &addresses::LISTADDRESSES,
    &addresses::LISTADDRESSGROUPINGS,
    &descriptors::LISTDESCRIPTORS,
    &addresses::LISTLABELS,
    &balances::LISTLOCKUNSPENT,
    &payments::LISTPAYMENTCHANGES,
    &payments::LISTPAYMENTS,
    &received::LISTRECEIVEDBYADDRESS,
    &received::LISTRECEIVEDBYLABEL,
    &history::LISTSINCEBLOCK,
    &history::LISTTRANSACTIONS,
    &unspent::LISTUNSPENT,
    &admin::LISTWALLETDIR,
    &admin::LISTWALLETS,
    &admin::LOADWALLET,
    &balances::LOCKUNSPENT,
    &send::MERGEOUTPUTS,
    &bump::PSBTBUMPFEE,
    &rescan::RESCANBLOCKCHAIN,
    &admin::RESTOREWALLET,
    &send_options::SEND,
    &send_options::SENDALL,
    &send::SENDFROM,
    &send::SENDMANY,
    &send::SENDTOADDRESS,
    &addresses::SETLABEL,
    &keys::SIGNMESSAGE,
    &raw::SIGNRAWTRANSACTIONWITHWALLET,
    &simulate::SIMULATERAWTRANSACTION,
    &admin::UNLOADWALLET,
    &psbt::WALLETCREATEFUNDEDPSBT,
    &keys::WALLETLOCK,
    &keys::WALLETPASSPHRASE,
    &keys::WALLETPASSPHRASECHANGE,
    &psbt::WALLETPROCESSPSBT,
];

/// Wallet methods that the help lists under "Rawtransactions", as Bitcoin Core does.
pub(crate) static RAW_METHODS: &[&AnyMethod] = &[&raw::FUNDRAWTRANSACTION];
