//! The `init-blockchain` command: creates a custom network.

use std::fs;

use quarry_core::consensus::{ChainSpec, SpecError, check_network_name};
use quarry_core::keys::Address;
use quarry_core::os::files::{create_private_dir, create_private_dir_all};
use quarry_core::primitives::{MAX_MONEY, unix_now};
use quarry_core::util::input;
use quarry_miner::mine_genesis;
use quarry_node::{DataDir, NodeSettings, OfflineChain};
use serde_json::json;

use crate::cli::args::{GlobalArgs, InitArgs};
use crate::cli::context::{datadir_and_settings, datadir_command};
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::term::output::Output;
use crate::cli::term::progress;
use crate::cli::{occupant, ownership};

/// Mines a genesis block, writes the chain spec to the data directory and creates the database.
pub(super) fn run(global: &GlobalArgs, args: &InitArgs) -> CliResult {
    let out = Output::new(global.json);
    let (datadir, settings) = datadir_and_settings(global, NodeSettings::default())?;
    ownership::check(&datadir)?;
    if let Some(chain) = settings.chain {
        return Err(CliError::Usage(format!(
            "init-blockchain creates a new network, but '{chain}' is selected by --chain, \
             QUARRY_CHAIN or quarry.toml; remove that setting, and name the new network with --name"
        )));
    }

    // A new network uses the address version of `dev`.
    let version = ChainSpec::dev().address_version;
    let address = Address::parse(&input::address(&args.address), version).or_bad("--address")?;
    check_network_name(&args.name).or_bad("--name")?;
    let time = u32::try_from(unix_now()).or_fail_to("use the system time as a block timestamp")?;
    let draft = with_options(ChainSpec::draft(&args.name, address.pubkey_hash(), time), args, out)?;
    check_vacant(&datadir, &args.name)?;

    let spinner = progress::spinner("Mining the genesis block");
    let spec = mine_genesis(draft);
    spinner.finish_and_clear();
    // Another process may have created a network while the genesis block was being mined.
    check_vacant(&datadir, &args.name)?;

    create_network(&datadir, &spec)?;
    if datadir.network(&ChainSpec::dev()).has_chain() {
        out.note(format_args!(
            "note: the chain and the coins of 'dev' are kept; to return to them, run `{}`",
            datadir_command(&datadir, "chain use dev")
        ));
    }
    let file = datadir.spec_file();
    let genesis = spec.genesis_block().hash();
    out.show(
        || {
            json!({
                "genesis": genesis,
                "network": spec.name,
                "chain_id": spec.chain_id().to_string(),
                "spec": file,
            })
        },
        || format!("Genesis block: {genesis}\nSpec: {}\nDone", file.display()),
    )
}

/// Applies the flags that change the network's parameters, and validates the result.
fn with_options(mut spec: ChainSpec, args: &InitArgs, out: Output) -> CliResult<ChainSpec> {
    if let Some(seconds) = args.block_time {
        spec.set_target_spacing(seconds);
    }
    if let Some(message) = &args.message {
        spec.genesis.message.clone_from(message);
    }
    spec.subsidy = args.subsidy.unwrap_or(spec.subsidy);
    spec.coinbase_maturity = args.maturity.map_or(spec.coinbase_maturity, u32::from);

    // The total supply approaches 2 × subsidy × halving interval, which must not exceed
    // `MAX_MONEY`. The result is `None` if no interval is too long, as with a subsidy of 0.
    let max_interval = (MAX_MONEY / 2)
        .checked_div(spec.subsidy.units())
        .and_then(|blocks| u32::try_from(blocks).ok());
    match (args.halving_interval, max_interval) {
        (Some(blocks), _) => spec.halving_interval = blocks.get(),
        (None, Some(blocks)) if blocks < spec.halving_interval => {
            spec.halving_interval = blocks.max(1);
            out.note(format_args!(
                "note: the halving interval is {}, to keep the supply within 21 million coins",
                spec.halving_interval
            ));
        }
        (None, _) => {}
    }

    match spec.check_parameters() {
        Ok(()) => Ok(spec),
        Err(SpecError::Value { field, found, expected }) => {
            let flag = match field {
                "target_spacing" => "--block-time (in seconds)",
                "coinbase_maturity" => "--maturity",
                "genesis.message" => "--message",
                "subsidy" => "--subsidy",
                other => other,
            };
            Err(CliError::Usage(format!("{flag} is {found}: expected {expected}")))
        }
        Err(error) => Err(CliError::usage(error)),
    }
}

/// Creates the network's directory and fills it. After an error, nothing of the network is left.
fn create_network(datadir: &DataDir, spec: &ChainSpec) -> CliResult {
    let network = datadir.network(spec);
    // Creating the network directory is exclusive, so only one of two concurrent commands proceeds.
    create_private_dir_all(datadir.path())
        .and_then(|()| create_private_dir(network.path()))
        .or_fail_to(format!("create directory {}", network.path().display()))?;
    if let Err(error) = write(datadir, spec) {
        // A partial network would block the next attempt. Neither path existed before, so removing
        // them is safe.
        let _ = fs::remove_file(datadir.spec_file());
        let _ = fs::remove_dir_all(network.path());
        return Err(error);
    }
    Ok(())
}

/// Writes the chain spec, and creates the database with the genesis block.
fn write(datadir: &DataDir, spec: &ChainSpec) -> CliResult {
    let network = datadir.network(spec);
    let file = datadir.spec_file();
    datadir.write_spec(spec).or_fail_to(format!("write {}", file.display()))?;
    let chain = OfflineChain::open(&network, spec).or_fail()?;
    chain.close().or_fail()
}

/// Fails if the data directory already has a custom network or a directory called `name`, or if a
/// node of `dev` is running in it.
fn check_vacant(datadir: &DataDir, name: &str) -> CliResult {
    let spec = datadir.spec_file();
    let network = datadir.path().join(name);
    for path in [spec, network] {
        if path.exists() {
            return Err(CliError::Failure(format!(
                "{} already has a custom network ({} exists): use another --datadir",
                datadir.path().display(),
                path.display()
            )));
        }
    }
    // Commands without `--chain` select `dev` until the new network becomes the default. After
    // that, they would no longer reach a running `dev` node.
    let stop = datadir_command(datadir, "stop");
    occupant::require_stopped(&datadir.network(&ChainSpec::dev()), &stop)
}
