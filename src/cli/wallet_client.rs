//! Calls the RPC methods of the selected wallet: in the local or remote node or, if there is none,
//! in this process. The wallet commands therefore take the same path with and without a node.

use std::fmt::Display;
use std::path::Path;
use std::time::Duration;

use quarry_core::keys::Address;
use quarry_core::primitives::{BlockHash, PubkeyHash, Txid};
use quarry_network::has_had_peers;
use quarry_node::{OfflineWallets, shell_word};
use quarry_rpc::requests::{self, Request};
use quarry_rpc::results::{ConnectionCount, GetBlockchainInfo, GetWalletBalance};
use quarry_rpc::{Client, ClientError, code};
use serde::de::DeserializeOwned;

use super::backend::{Backend, IfMissing, open_wallets, rpc_failure};
use super::context::Context;
use super::error::{CliError, CliResult, Context as _};
use super::guest;
use super::interrupts::Interrupts;
use super::mining_address;
use super::term::passphrase::Secret;
use super::term::progress;
use super::wallet_access::{note_if_default_joins, with_passphrase_hint};

/// Unlock timeout of the wallet. It matters only if relocking after the payment fails.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of unlock attempts per payment. A concurrent `send` may relock the wallet between
/// our unlock and our payment.
const UNLOCK_TRIES: u32 = 2;

/// What serves the wallet's methods.
enum Service {
    Node(Box<Client>),
    InProcess(Box<OfflineWallets>),
}

/// A connection to the wallet that `--wallet` selects.
pub(crate) struct WalletClient<'a> {
    context: &'a Context,
    service: Service,
    /// The passphrase is cached, so that the user is prompted only once.
    passphrase: Option<Secret>,
}

impl<'a> WalletClient<'a> {
    /// Connects to the running node or, if there is none, opens the chain and the wallets.
    pub(crate) fn connect(context: &'a Context) -> CliResult<Self> {
        Ok(match Backend::find(context, IfMissing::Fail)? {
            Backend::Online(client) => Self::of_node(context, client),
            Backend::Offline(chain) => {
                let wallets = open_wallets(context, chain).or_fail_to("open the wallet")?;
                Self::new(context, Service::InProcess(Box::new(wallets)))
            }
        })
    }

    /// Addresses the selected wallet in the running node that `client` calls.
    pub(crate) fn of_node(context: &'a Context, client: Client) -> Self {
        let name = context.named_wallet().unwrap_or_default();
        Self::new(context, Service::Node(Box::new(client.for_wallet(name))))
    }

    const fn new(context: &'a Context, service: Service) -> Self {
        Self { context, service, passphrase: None }
    }

    pub(crate) const fn has_node(&self) -> bool {
        matches!(self.service, Service::Node(_))
    }

    /// Calls a method, for a caller that handles some errors itself.
    pub(crate) fn call<T: DeserializeOwned>(&self, request: &Request<T>) -> Result<T, ClientError> {
        match &self.service {
            Service::Node(client) => client.get(request),
            Service::InProcess(wallets) => {
                let name = self.context.named_wallet().unwrap_or_default();
                wallets.get(name, request).map_err(ClientError::Rpc)
            }
        }
    }

    /// Calls a method that changes nothing. The first call may load the wallet, which can take
    /// long. An in-process wallet logs its progress; while a node loads the wallet, a spinner is
    /// shown.
    pub(crate) fn query<T: DeserializeOwned>(&self, request: &Request<T>) -> CliResult<T> {
        let result = if self.has_node() {
            progress::during("The node is loading the wallet", || self.call(request))
        } else {
            self.call(request)
        };
        result.map_err(|error| self.failure(error))
    }

    /// Converts the error of a call.
    pub(crate) fn failure(&self, error: ClientError) -> CliError {
        failure(self.context, error)
    }

    /// Returns the balance of one of the wallet's addresses, or of the whole wallet.
    pub(crate) fn balance(&self, address: Option<Address>) -> CliResult<GetWalletBalance> {
        self.query(&requests::getwalletbalance(address))
    }

    pub(crate) fn chain(&self) -> CliResult<GetBlockchainInfo> {
        self.query(&requests::getblockchaininfo())
    }

    /// Returns whether a peer is connected.
    pub(crate) fn has_peer(&self) -> bool {
        self.has_node()
            && self
                .call(&requests::getconnectioncount())
                .is_ok_and(|ConnectionCount(count)| count > 0)
    }

    /// Returns whether no peer is connected, although the node has known peers before. Other
    /// nodes may then have blocks that this one lacks.
    pub(crate) fn is_cut_off(&self) -> bool {
        if self.context.remote.is_some() {
            return self.call(&requests::getnodeinfo()).is_ok_and(|info| info.cutoff);
        }
        !self.has_peer() && has_had_peers(self.context.network().path())
    }

    /// Loads the wallet with `loadwallet`. Only the methods that change the wallet need this.
    pub(crate) fn load(&self) -> CliResult {
        self.try_load().map_err(|error| match self.context.remote {
            Some(_) => self.failure(error),
            None => CliError::failure(error),
        })
    }

    /// Like [`Self::load`], for a caller that handles some errors itself.
    pub(crate) fn try_load(&self) -> Result<(), ClientError> {
        let context = self.context;
        if let Service::Node(client) = &self.service {
            note_if_default_joins(context, client);
        }
        let name = context.named_wallet().unwrap_or_default();
        match self.call(&requests::loadwallet(name)) {
            Ok(_) => self.note_loaded(),
            Err(error) if error.code() == Some(code::WALLET_ALREADY_LOADED) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Says that the node has loaded a named wallet. It loads the default one by itself.
    pub(crate) fn note_loaded(&self) {
        let context = self.context;
        if let Some(name) = context.named_wallet()
            && self.has_node()
        {
            context.out.note(format_args!(
                "note: the node has loaded the wallet '{name}'; while several wallets are loaded, \
                 RPC clients must specify one; to unload it, run `{}`",
                context.command(&format!("rpc unloadwallet {}", shell_word(Path::new(name))))
            ));
        }
    }

    /// Calls a method that sends a transaction, and unlocks the wallet for that call if necessary.
    /// Signals are still deferred when this returns, so that the caller can report the result.
    ///
    /// The inner error is that of the call itself, for the caller to interpret. The outer one is
    /// any other failure: of the unlock, by a signal, or a missing response, after which the
    /// transaction may have been sent. The call is then never repeated.
    pub(crate) fn send<T: DeserializeOwned>(
        &mut self,
        interrupts: &Interrupts,
        request: &Request<T>,
    ) -> CliResult<Result<T, ClientError>> {
        if !self.has_node() {
            // Check the mining address now. `deliver` needs it, but runs only after the payment is
            // made.
            mining_address::configured(self.context, None)?;
        }

        interrupts.defer();
        let mut response = self.call(request);
        if needs_unlock(&response) {
            self.obtain_passphrase(interrupts)?;
            for _ in 0..UNLOCK_TRIES {
                self.unlock()?;
                if interrupts.is_pending() {
                    break;
                }
                response = self.call(request);
                if !needs_unlock(&response) {
                    break;
                }
            }
            // If this fails, the unlock timeout relocks the wallet.
            let _ = self.call(&requests::walletlock());
        }

        if needs_unlock(&response) && interrupts.is_pending() {
            return Err(CliError::failure("interrupted before signing"));
        }
        match response {
            Err(error @ (ClientError::InvalidResponse { .. } | ClientError::Timeout(_))) => {
                Err(unknown_outcome(self.context, error))
            }
            response => Ok(response),
        }
    }

    /// Reads the passphrase, unless it is cached. A signal can end the command at the prompt.
    fn obtain_passphrase(&mut self, interrupts: &Interrupts) -> CliResult {
        if self.passphrase.is_none() {
            interrupts.allow();
            self.passphrase = Some(self.context.passphrase.existing()?);
            interrupts.defer();
        }
        Ok(())
    }

    /// Unlocks the wallet with the cached passphrase.
    fn unlock(&self) -> CliResult {
        let passphrase = self.passphrase.as_deref().map_or("", String::as_str);
        self.call(&requests::walletpassphrase(passphrase, UNLOCK_TIMEOUT))
            .map_err(|error| with_passphrase_hint(rpc_failure(error), passphrase))
    }

    /// Without a node, mines the transactions `txids` into blocks that pay the configured mining
    /// address or else `payout`, and returns the last block.
    ///
    /// The wallet has already recorded the transactions, so a failure only adds to `warnings`. A
    /// warning is also added if no other node can have received them.
    pub(crate) fn deliver(
        &self,
        txids: &[Txid],
        payout: impl FnOnce() -> CliResult<PubkeyHash>,
        interrupts: &Interrupts,
        warnings: &mut Vec<String>,
    ) -> Option<BlockHash> {
        let Service::InProcess(wallets) = &self.service else {
            if self.is_cut_off() {
                warnings.push(
                    "no peer is connected, so no other node has this transaction yet; the \
                     node delivers it once a peer connects"
                        .to_owned(),
                );
            }
            return None;
        };

        let spinner = progress::spinner("Mining the block");
        let mined = offline_payout(self.context, payout)
            .and_then(|payout| wallets.confirm(txids, payout, interrupts.flag()).or_fail());
        spinner.finish_and_clear();

        let up = self.context.command("up");
        match &mined {
            Err(error) => warnings.push(format!(
                "the transaction is made, but no block has it ({error}); `{up}` delivers it"
            )),
            Ok(_) if self.is_cut_off() => warnings.push(format!(
                "no node is running, so no other node has this transaction yet; `{up}` delivers \
                 it. Its block and that block's reward are lost if the network has mined more \
                 meanwhile"
            )),
            Ok(_) => {}
        }
        // The error has become a warning above.
        mined.ok().flatten()
    }
}

/// The error of a payment whose response has not arrived, because of `cause`.
pub(crate) fn unknown_outcome(context: &Context, cause: impl Display) -> CliError {
    CliError::Failure(format!(
        "the outcome is unknown: the node did not respond, but it may have sent the transaction; \
         check `{}` before you try again ({cause})",
        context.wallet_command("wallet history")
    ))
}

fn needs_unlock<T>(response: &Result<T, ClientError>) -> bool {
    matches!(response, Err(error) if error.code() == Some(code::WALLET_UNLOCK_NEEDED))
}

/// Returns the address for the reward of a block that is mined without a node: the configured
/// mining address, or else `fallback`.
fn offline_payout(
    context: &Context,
    fallback: impl FnOnce() -> CliResult<PubkeyHash>,
) -> CliResult<PubkeyHash> {
    // A guest has joined a network whose miners limit their hash rate. Blocks that it mined here at
    // full speed could replace that network's blocks once its node starts.
    if guest::is_guest(context)? {
        return Err(CliError::failure(
            "no node is running, and a guest of a paced network does not mine",
        ));
    }
    match mining_address::configured(context, None)? {
        Some(address) => Ok(address),
        None => fallback(),
    }
}

/// Converts the error of a wallet's call.
pub(crate) fn failure(context: &Context, error: ClientError) -> CliError {
    match error.code() {
        Some(code::WALLET_NOT_FOUND) if context.remote.is_some() => {
            let wallet = match context.named_wallet() {
                Some(name) => format!("wallet '{name}'"),
                None => "default wallet".to_owned(),
            };
            CliError::Failure(format!(
                "the node has no {wallet}, or has just unloaded it; to create it, run `{}`",
                context.wallet_command("create-wallet")
            ))
        }
        Some(code::METHOD_NOT_FOUND) => CliError::Failure(format!(
            "the running node is of an older release than this command; stop it with `{}`, and \
             start it again",
            context.command("stop")
        )),
        // The messages name RPC parameters and Bitcoin Core's options, which the command line
        // lacks.
        _ => rpc_failure(error).map_message(|text| {
            text.replace("fee_rate", "the fee rate")
                .replace("-maxtxfee, maxfeerate", "--max-tx-fee")
        }),
    }
}
