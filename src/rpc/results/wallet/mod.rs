//! Results of the wallet methods.

mod addresses;
mod admin;
mod balances;
mod descriptors;
mod history;
mod keys;
mod payments;
mod sending;
mod unspent;

pub use addresses::{AddressEntry, GetAddressBalance, GetAddressInfo, ListAddresses, NewAddress};
pub(crate) use addresses::{
    AddressPurpose, GetAddressesByLabel, GroupedAddress, LabelledAddress, ListAddressGroupings,
    ListAddressesResult, ListLabels,
};
pub use admin::{CreateWallet, ListWallets, LoadWallet};
pub(crate) use admin::{
    GetWalletInfo, ListWalletDir, RestoreWallet, UnloadWallet, WalletDirEntry, WalletFlag,
};
pub(crate) use balances::{
    GetBalance, ReceivedByAddressEntry, ReceivedByLabelEntry, SimulateRawTransaction, TotalReceived,
};
pub use balances::{GetBalances, GetWalletBalance, WalletBalances};
pub(crate) use descriptors::{
    HdKeyDescriptor, HdKeyEntry, ImportDescriptorsEntry, ImportFailure, ListDescriptors,
    WalletDescriptor,
};
pub(crate) use history::{
    AbortRescan, DecodedWalletOutput, HistoryEntry, ListSinceBlock, Replaceability,
    RescanBlockchain, TransferCategory, TransferEntry,
};
pub use history::{GetTransaction, WalletTransaction};
pub(crate) use keys::{DumpPrivKey, EncryptWallet};
pub use payments::{
    Direction, ListPaymentChanges, ListPayments, PaymentEntry, PaymentState, ReceivedAmount,
    RewardTotals,
};
pub(crate) use sending::{
    BumpFee, BumpFeeByChild, FeeReason, FundRawTransaction, PsbtBumpFee, ReplacementFees,
    SendOutcome, SendToAddress, SendToAddressResult, WalletCreateFundedPsbt,
};
pub use sending::{MergeOutputs, SendFrom};
pub(crate) use unspent::LockedOutputEntry;
pub use unspent::UnspentEntry;
