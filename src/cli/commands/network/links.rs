//! Who is connected to whom, changed through the nodes' own RPC: so another terminal can do it as well as the keys.

use std::collections::HashSet;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;

use super::parts::are_one;
use super::watch::look;
use crate::cli::args::NODES;
use crate::cli::backend::call;
use crate::cli::context::Context;
use crate::cli::error::{CliError, CliResult, Context as _};
use crate::cli::text;
use crate::rpc::{Client, code};

/// How long a cut lasts if nobody heals it, seconds: ten years.
const CUT_TIME: u64 = 10 * 365 * 86_400;
/// How long [`heal`] waits for the nodes to be one network.
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A running node.
struct Member {
    number: u64,
    client: Client,
    /// Where the others reach it.
    address: String,
    /// Its id as a peer.
    id: String,
}

/// Cuts the network into two halves, each of which refuses the other; says which.
pub(super) fn cut(context: &Context) -> CliResult<String> {
    let members = members(context)?;
    if let [only] = &members[..] {
        return Err(CliError::Failure(alone(context, only.number)));
    }
    let half = members.len().div_ceil(2);
    let (first, second) = members.split_at(half);
    with_each(&members, |place, member| {
        let others = if place < half { second } else { first };
        for other in others {
            match member
                .client
                .call("setban", json!([other.id, "add", CUT_TIME]))
            {
                // It was cut before.
                Err(error) if error.code() == Some(code::CLIENT_NODE_ALREADY_ADDED) => {}
                banned => drop(banned.or_fail()?),
            }
        }
        Ok(())
    })?;
    let names = |half: &[Member]| {
        let numbers: Vec<_> = half.iter().map(|member| member.number).collect();
        text::ranges(&numbers)
    };
    Ok(format!("cut: nodes {} | {}", names(first), names(second)))
}

/// Why a single running node cannot be cut in two, with those that have a folder and do not run.
fn alone(context: &Context, running: u64) -> String {
    let stopped = NODES.filter(|number| {
        let datadir = context.member(number);
        *number != running && datadir.path().exists()
    });
    let why = "one node alone cannot be cut in two";
    match &stopped.collect::<Vec<_>>()[..] {
        [] => why.to_owned(),
        [other] => format!("{why}: node {other} is stopped"),
        others => format!("{why}: nodes {} are stopped", text::ranges(others)),
    }
}

/// Ends what [`cut`] did, and connects the nodes.
pub(super) fn join(context: &Context) -> CliResult<String> {
    connect(&members(context)?)?;
    Ok("connected".to_owned())
}

/// The same, and waits until the nodes are one network: whoever asks one of them next sees what came of it.
pub(super) fn heal(context: &Context) -> CliResult<String> {
    let members = members(context)?;
    let was_cut = connect(&members)?;
    let was = if was_cut { "healed" } else { "not cut" };
    Ok(if agree(&members)? {
        format!("{was}: the nodes are one network")
    } else {
        format!("{was}: the nodes still look for each other or exchange blocks")
    })
}

/// Waits until all members are one network; says whether that came in time.
fn agree(members: &[Member]) -> CliResult<bool> {
    let begin = Instant::now();
    loop {
        // Asked at once: nodes that mine have a new tip soon.
        let nodes = Mutex::new(Vec::new());
        with_each(members, |_, member| {
            let seen = look(&member.client, "").or_fail()?;
            let mut nodes = nodes.lock().unwrap_or_else(PoisonError::into_inner);
            nodes.push((member.number, seen));
            Ok(())
        })?;
        let nodes = nodes.into_inner().unwrap_or_else(PoisonError::into_inner);
        let nodes: Vec<_> = nodes.iter().map(|(number, seen)| (*number, seen)).collect();
        if are_one(&nodes) {
            return Ok(true);
        }
        if begin.elapsed() > CONVERGE_TIMEOUT {
            return Ok(false);
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Ends the bans of members among each other, and connects them; says whether there were such bans.
fn connect(members: &[Member]) -> CliResult<bool> {
    let was_cut = AtomicBool::new(false);
    // All bans first: whoever is dialled must not refuse any more.
    with_each(members, |_, member| {
        let bans = call(&member.client, "listbanned", json!([]))?;
        let bans = bans.as_array().into_iter().flatten();
        let banned: HashSet<&str> = bans.filter_map(|ban| ban["address"].as_str()).collect();
        for other in members.iter().filter(|other| banned.contains(&*other.id)) {
            call(&member.client, "setban", json!([other.id, "remove"]))?;
            was_cut.store(true, Ordering::Relaxed);
        }
        Ok(())
    })?;
    // Those 1, 2, 4, 8 … places before each: so there are few steps between any two, of a half as well. They find the others
    // themselves.
    with_each(members, |place, member| {
        let steps = (0..).map(|power| 1 << power);
        for step in steps.take_while(|step| *step <= place) {
            let address = &members[place - step].address;
            call(&member.client, "addnode", json!([address, "onetry"]))?;
        }
        Ok(())
    })?;
    Ok(was_cut.into_inner())
}

/// The nodes that run.
fn members(context: &Context) -> CliResult<Vec<Member>> {
    let chain = context.settings.chain.as_deref();
    let members = members_of(context, chain)?;
    if !members.is_empty() {
        return Ok(members);
    }
    let datadir = context.datadir.path().display();
    Err(CliError::Failure(match chain {
        Some(chain) if !members_of(context, None)?.is_empty() => {
            format!("the network that runs in {datadir} is not '{chain}': leave out --chain")
        }
        _ => format!(
            "no network is running in {datadir}; start one with `{}`",
            context.command("network")
        ),
    }))
}

/// The same of one chain, or of whichever it is.
fn members_of(context: &Context, chain: Option<&str>) -> CliResult<Vec<Member>> {
    let mut members = Vec::new();
    for number in NODES {
        let datadir = context.member(number);
        // Each has the spec of the network that runs in it, so --chain need not be said again.
        let Ok(spec) = datadir.chain(chain) else {
            continue;
        };
        let client = match Client::find(datadir.network(&spec).path()) {
            Err(error) if error.is_offline() => continue,
            found => found.or_fail()?,
        };
        members.push(Member {
            number,
            id: peer_id(&client),
            address: client.node().p2p.first().cloned().unwrap_or_default(),
            client,
        });
    }
    Ok(members)
}

/// The id that a node has as a peer.
pub(super) fn peer_id(client: &Client) -> String {
    let address = client.node().p2p.first().map(String::as_str);
    let (_, id) = address
        .unwrap_or_default()
        .rsplit_once("/p2p/")
        .unwrap_or_default();
    id.to_owned()
}

/// Does something with all members at once.
fn with_each(members: &[Member], work: impl Fn(usize, &Member) -> CliResult + Sync) -> CliResult {
    let work = &work;
    thread::scope(|scope| {
        let each = members.iter().enumerate();
        let running: Vec<_> = each
            .map(|(place, member)| scope.spawn(move || work(place, member)))
            .collect();
        let mut results = running.into_iter().map(|thread| thread.join());
        results.try_for_each(|result| result.unwrap_or_else(|panic| resume_unwind(panic)))
    })
}
