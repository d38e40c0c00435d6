//! Wallet methods. They parse arguments and format results; `wallet_service` does the work.

mod addresses;
mod admin;
mod bump;
mod coins;
mod descriptor_psbt;
mod fees;
mod hd_keys;
mod history;
mod imports;
mod inspect;
mod joined_psbt;
mod options;
mod psbt;
mod received;
mod secrets;
mod send;
mod sign;
mod simulate;
mod spend;
mod unspent;

use crate::rpc::method::Method;

pub(super) static METHODS: &[Method] = &[
    history::ABANDONTRANSACTION,
    admin::BACKUPWALLET,
    bump::BUMPFEE,
    bump::BUMPFEEBYCHILD,
    admin::CREATEWALLET,
    secrets::DUMPPRIVKEY,
    secrets::ENCRYPTWALLET,
    addresses::GETADDRESSBALANCE,
    addresses::GETADDRESSESBYLABEL,
    addresses::GETADDRESSINFO,
    coins::GETBALANCE,
    coins::GETBALANCES,
    hd_keys::GETHDKEYS,
    addresses::GETNEWADDRESS,
    addresses::GETRAWCHANGEADDRESS,
    received::GETRECEIVEDBYADDRESS,
    received::GETRECEIVEDBYLABEL,
    history::GETTRANSACTION,
    admin::GETWALLETINFO,
    secrets::IMPORTADDRESS,
    imports::IMPORTDESCRIPTORS,
    secrets::IMPORTPRIVKEY,
    secrets::IMPORTPUBKEY,
    admin::KEYPOOLREFILL,
    addresses::LISTADDRESSES,
    addresses::LISTADDRESSGROUPINGS,
    imports::LISTDESCRIPTORS,
    addresses::LISTLABELS,
    coins::LISTLOCKUNSPENT,
    received::LISTRECEIVEDBYADDRESS,
    received::LISTRECEIVEDBYLABEL,
    history::LISTSINCEBLOCK,
    history::LISTTRANSACTIONS,
    unspent::LISTUNSPENT,
    admin::LISTWALLETDIR,
    admin::LISTWALLETS,
    admin::LOADWALLET,
    coins::LOCKUNSPENT,
    bump::PSBTBUMPFEE,
    admin::RESCANBLOCKCHAIN,
    admin::RESTOREWALLET,
    spend::SEND,
    spend::SENDALL,
    send::SENDFROM,
    send::SENDMANY,
    send::SENDTOADDRESS,
    addresses::SETLABEL,
    sign::SIGNMESSAGE,
    sign::SIGNRAWTRANSACTIONWITHWALLET,
    simulate::SIMULATERAWTRANSACTION,
    admin::UNLOADWALLET,
    psbt::WALLETCREATEFUNDEDPSBT,
    secrets::WALLETLOCK,
    secrets::WALLETPASSPHRASE,
    secrets::WALLETPASSPHRASECHANGE,
    psbt::WALLETPROCESSPSBT,
];

pub(super) static RAW_METHODS: &[Method] = &[
    inspect::ANALYZEPSBT,
    psbt::COMBINEPSBT,
    psbt::CONVERTTOPSBT,
    psbt::CREATEPSBT,
    inspect::DECODEPSBT,
    descriptor_psbt::DESCRIPTORPROCESSPSBT,
    psbt::FINALIZEPSBT,
    sign::FUNDRAWTRANSACTION,
    joined_psbt::JOINPSBTS,
    sign::SIGNRAWTRANSACTIONWITHKEY,
    descriptor_psbt::UTXOUPDATEPSBT,
];

pub(super) static UTIL_METHODS: &[Method] = &[
    imports::DERIVEADDRESSES,
    imports::GETDESCRIPTORINFO,
    sign::SIGNMESSAGEWITHPRIVKEY,
    sign::VERIFYMESSAGE,
];
