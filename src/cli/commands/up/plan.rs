//! What `up` makes of its settings before it starts a node.
//!
//! `doctor` calls [`check_flags`] and [`Plan::new`] too, so they must change nothing and never wait
//! for input. A new check belongs in one of them, or in [`quarry_node::check_start`].

use std::io::{self, IsTerminal};

use quarry_core::primitives::PubkeyHash;
use quarry_miner::GuestMining;
use quarry_network::Installation;
use quarry_node::{Config, NodeSettings, StratumSettings};
use quarry_rpc::RpcUser;

use super::join;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::guest;
use crate::cli::wallet_access::{self, Payout};

/// The checks that need no stored data, and so can precede the setup of an ephemeral node.
pub(in crate::cli::commands) fn check_flags(context: &Context, is_ephemeral: bool) -> CliResult {
    check_regtest_flags(context, is_ephemeral)?;
    match &context.settings.log_level {
        Some(level) => quarry_node::check_log_level(level).or_bad("--log-level"),
        None => Ok(()),
    }
}

fn check_regtest_flags(context: &Context, is_ephemeral: bool) -> CliResult {
    let settings = &context.settings;
    match settings.regtest_flag() {
        Some(flag) if !context.spec.is_regtest() => Err(CliError::Usage(format!(
            "{flag} works only on regtest, but the network is '{}': add --chain regtest",
            context.spec.name
        ))),
        // This is rejected even if the directory has no wallet yet, because all networks share the
        // wallets that are created in it later.
        _ if settings.rpc_password.is_some() && !is_ephemeral => Err(CliError::usage(
            "--rpc-password is no secret, and would open the stored wallets, which all networks \
             share: add --ephemeral, or keep the data and use --rpc-auth with credentials from \
             `quarry rpc-auth USER`",
        )),
        _ => Ok(()),
    }
}

/// The checked configuration of a node that is about to start. Making it writes nothing, so the
/// wallet or the address for block rewards may not exist yet.
pub(in crate::cli::commands) struct Plan {
    /// The node's configuration, without the address that [`Self::payout`] provides.
    pub(in crate::cli::commands) config: Config,
    /// The payout of the CPU miner, or `None` if mining is off. Its error is kept here, so that
    /// `doctor` can still check the configuration.
    pub(in crate::cli::commands) payout: CliResult<Option<Payout>>,
}

impl Plan {
    /// Checks the settings, and combines them with those that `up --join` has remembered.
    pub(in crate::cli::commands) fn new(context: &Context) -> CliResult<Self> {
        let (settings, installation) =
            join::with_remembered(context.settings.clone(), &context.network())?;
        let given = mining_address(context)?;
        // A guest has joined a network whose miners limit their hash rate, and gets a limit too.
        let is_guest = guest::is_guest(context)?;
        let limit = guest::limit(&settings).filter(|_| is_guest);
        let mines = limit != Some(GuestMining::Off) && mining_enabled(context, &settings);
        let payout = match given {
            _ if !mines => Ok(None),
            Some(hash) => Ok(Some(Payout::Known(hash))),
            None => Payout::plan(context).map(Some),
        };

        // Stratum can use `--mining-address` even if CPU mining is off.
        let stratum =
            settings.stratum_listen.map(|listen| StratumSettings { listen, payout: given });
        let config = Config {
            stratum,
            guest: limit,
            faucet_wallet: context.named_wallet().unwrap_or_default().to_owned(),
            installation: Installation {
                // The user's `--datadir`, `--config` and `--chain`, for commands that the node
                // suggests.
                flags: context.command("")["quarry".len()..].trim_end().to_owned(),
                up_command: Some(join::up_command(
                    &context.selected,
                    settings.network_key_file.as_deref(),
                )),
                directories: context.network().storage_dirs(),
                is_paced: is_guest || settings.hash_rate.is_some(),
                ..installation
            },
            rpc_users: rpc_users(settings.rpc_auth.as_deref().unwrap_or_default())?,
            ..Config::new(context.datadir.clone(), context.spec.clone(), settings)
        };
        Ok(Self { config, payout })
    }

    /// Completes the configuration with the payout address. This may create the wallet, or prompt
    /// for its passphrase.
    pub(super) fn into_config(self, context: &Context) -> CliResult<Config> {
        let mut config = self.config;
        let Some(payout) = self.payout? else {
            return Ok(config);
        };
        // A start that the node will refuse must not write to the wallet.
        if !matches!(payout, Payout::Known(_)) {
            quarry_node::check_start(&config).or_fail()?;
        }
        let is_new_wallet = matches!(payout, Payout::NewWallet);
        config.mine_to = Some(payout.address(context)?);
        if let Some(stratum) = &mut config.stratum {
            stratum.payout = config.mine_to;
        }
        // Without a terminal, standard error is the log, which a program may parse.
        if is_new_wallet && io::stderr().is_terminal() {
            wallet_access::note_recovery_phrase(context);
        }
        Ok(config)
    }
}

/// Parses `--mining-address`, if given.
fn mining_address(context: &Context) -> CliResult<Option<PubkeyHash>> {
    let text = context.settings.mining_address.as_deref();
    Ok(context.optional_address("--mining-address", text)?.map(|address| address.pubkey_hash()))
}

fn rpc_users(texts: &[String]) -> CliResult<Vec<RpcUser>> {
    texts.iter().map(|text| text.parse().or_bad("--rpc-auth")).collect()
}

/// Returns true if CPU mining is enabled. On regtest it is opt-in: as in Bitcoin Core, blocks are
/// generated on demand.
fn mining_enabled(context: &Context, settings: &NodeSettings) -> bool {
    let is_requested = settings.threads.is_some()
        || settings.mining_address.is_some()
        || settings.hash_rate.is_some();
    match settings.no_mine {
        Some(no_mine) => !no_mine,
        None => is_requested || !context.spec.is_regtest(),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use clap::Parser;
    use quarry_core::consensus::ChainSpec;

    use super::*;
    use crate::cli::args::{Args, Command};

    /// Returns the context of `quarry up` on `chain` with additional `flags`.
    fn context(datadir: &Path, chain: &str, flags: &[&str]) -> Context {
        let datadir = datadir.to_str().expect("valid UTF-8");
        let words = ["quarry", "--datadir", datadir, "--chain", chain, "up"];
        let words = words.iter().chain(flags);
        let Args { global, command, .. } = Args::try_parse_from(words).expect("valid arguments");
        let Command::Up(up) = command else { panic!("up") };
        Context::new(&global, *up).expect("valid context")
    }

    /// With mDNS, two independent regtest nodes on one LAN would merge their chains.
    #[test]
    fn mdns_is_opt_in_on_regtest() {
        let datadir = tempfile::tempdir().expect("create a directory");
        let looks = |chain: &str, flags: &[&str]| {
            let flags = [&["--no-mine"], flags].concat();
            let context = context(datadir.path(), chain, &flags);
            Plan::new(&context).expect("valid settings").config.mdns
        };
        assert!(looks("dev", &[]) && !looks("dev", &["--no-mdns"]));
        assert!(!looks("regtest", &[]) && looks("regtest", &["--no-mdns=false"]));
    }

    /// Returns the limit on a node of `spec` that has joined a paced inviter, and whether it mines.
    fn after_a_paced_join(
        spec: &ChainSpec,
        file: &str,
        flags: &[&str],
    ) -> (Option<GuestMining>, bool) {
        let datadir = tempfile::tempdir().expect("create a directory");
        let chain = datadir.path().join("spec.toml");
        std::fs::write(&chain, spec.to_toml()).expect("write the spec");
        std::fs::write(datadir.path().join("quarry.toml"), file).expect("write the settings");
        let context = context(datadir.path(), chain.to_str().expect("valid UTF-8"), flags);
        let stored = context.selected.network(spec);
        stored.create().expect("create a directory");
        let joined = "no-mine = true\npeer = [\"127.0.0.1:7667\"]\n";
        std::fs::write(stored.joined_file(), joined).expect("write the file");
        let plan = Plan::new(&context).expect("valid settings");
        (plan.config.guest, plan.payout.expect("a payout").is_some())
    }

    #[test]
    fn only_the_command_line_makes_a_guest_mine() {
        use GuestMining::{Off, Rate, Share};
        let team = ChainSpec { name: "team".into(), ..ChainSpec::dev() };
        let address = "1BoatSLRHtKNngkdXEeobR76b53LETtpyT";
        let limits =
            format!("threads = 1\nhash-rate = '1M'\nno-mine = false\nmining-address = '{address}'");
        for file in ["", &limits] {
            for (flags, expected) in [
                (&[][..], (Some(Off), false)),
                (&["--no-mine"], (Some(Off), false)),
                (&["--ephemeral"], (Some(Off), false)),
                (&["--stratum-listen"], (Some(Off), false)),
                (&["--mining-address", address], (Some(Share), true)),
                (&["--threads=1"], (Some(Share), true)),
                (&["--cpu-share=0.5"], (Some(Share), true)),
                (&["--miner-nice=5"], (Some(Share), true)),
                (&["--miner-kernel=portable"], (Some(Share), true)),
                (&["--threads=1", "--no-mine"], (Some(Share), false)),
                (&["--threads=1", "--hash-rate=5k"], (Some(Rate), true)),
                (&["--hash-rate=0"], (None, true)),
                (&["--no-mine=false"], (None, true)),
            ] {
                assert_eq!(after_a_paced_join(&team, file, flags), expected, "{flags:?} {file}");
            }
        }
    }

    #[test]
    fn built_in_networks_have_no_guests() {
        assert_eq!(after_a_paced_join(&ChainSpec::dev(), "", &[]), (None, true));
        assert_eq!(after_a_paced_join(&ChainSpec::regtest(), "", &[]), (None, false));
    }

    /// Unthrottled mining on regtest would halve the block subsidy to zero within seconds.
    #[test]
    fn mining_is_opt_in_on_regtest() {
        let datadir = tempfile::tempdir().expect("create a directory");
        let mines = |chain: &str, flags: &[&str]| {
            let context = context(datadir.path(), chain, flags);
            mining_enabled(&context, &context.settings)
        };
        let address = ["--mining-address", "mfWxJ45yp2SFn7UciZyNpvDKrzbhyfKrY8"];
        assert!(mines("dev", &[]) && !mines("dev", &["--no-mine"]));
        assert!(!mines("regtest", &[]) && !mines("regtest", &["--no-mine", "--threads", "1"]));
        assert!(mines("regtest", &["--threads", "1"]) && mines("regtest", &address));
        assert!(mines("regtest", &["--no-mine=false"]) && mines("regtest", &["--hash-rate", "0"]));
    }
}
