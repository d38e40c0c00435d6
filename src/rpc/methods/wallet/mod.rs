//! Wallet methods. They parse arguments and format results; `quarry_wallet::service` does the work.

mod addresses;
mod admin;
mod balances;
mod bump;
mod descriptors;
mod fees;
mod history;
mod keys;
mod options;
mod payments;
mod psbt;
mod raw;
mod received;
mod rescan;
mod send;
mod send_options;
mod simulate;
mod unspent;

use crate::schema::method::Method;

pub(crate) static METHODS: &[Method] = &[
    history::ABANDONTRANSACTION,
    rescan::ABORTRESCAN,
    admin::BACKUPWALLET,
    bump::BUMPFEE,
    bump::BUMPFEEBYCHILD,
    admin::CREATEWALLET,
    keys::DUMPPRIVKEY,
    keys::ENCRYPTWALLET,
    addresses::GETADDRESSBALANCE,
    addresses::GETADDRESSESBYLABEL,
    addresses::GETADDRESSINFO,
    balances::GETBALANCE,
    balances::GETBALANCES,
    descriptors::GETHDKEYS,
    addresses::GETNEWADDRESS,
    addresses::GETRAWCHANGEADDRESS,
    payments::GETPAYMENT,
    received::GETRECEIVEDBYADDRESS,
    received::GETRECEIVEDBYLABEL,
    history::GETTRANSACTION,
    balances::GETWALLETBALANCE,
    admin::GETWALLETINFO,
    keys::IMPORTADDRESS,
    descriptors::IMPORTDESCRIPTORS,
    keys::IMPORTPRIVKEY,
    keys::IMPORTPUBKEY,
    admin::KEYPOOLREFILL,
    addresses::LISTADDRESSES,
    addresses::LISTADDRESSGROUPINGS,
    descriptors::LISTDESCRIPTORS,
    addresses::LISTLABELS,
    balances::LISTLOCKUNSPENT,
    payments::LISTPAYMENTCHANGES,
    payments::LISTPAYMENTS,
    received::LISTRECEIVEDBYADDRESS,
    received::LISTRECEIVEDBYLABEL,
    history::LISTSINCEBLOCK,
    history::LISTTRANSACTIONS,
    unspent::LISTUNSPENT,
    admin::LISTWALLETDIR,
    admin::LISTWALLETS,
    admin::LOADWALLET,
    balances::LOCKUNSPENT,
    send::MERGEOUTPUTS,
    bump::PSBTBUMPFEE,
    rescan::RESCANBLOCKCHAIN,
    admin::RESTOREWALLET,
    send_options::SEND,
    send_options::SENDALL,
    send::SENDFROM,
    send::SENDMANY,
    send::SENDTOADDRESS,
    addresses::SETLABEL,
    keys::SIGNMESSAGE,
    raw::SIGNRAWTRANSACTIONWITHWALLET,
    simulate::SIMULATERAWTRANSACTION,
    admin::UNLOADWALLET,
    psbt::WALLETCREATEFUNDEDPSBT,
    keys::WALLETLOCK,
    keys::WALLETPASSPHRASE,
    keys::WALLETPASSPHRASECHANGE,
    psbt::WALLETPROCESSPSBT,
];

/// Wallet methods that the help lists under "Rawtransactions", as Bitcoin Core does.
pub(crate) static RAW_METHODS: &[Method] = &[raw::FUNDRAWTRANSACTION];
