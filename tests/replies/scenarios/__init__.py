"""The scenarios of the session. Each starts its own nodes, so one cannot affect another."""

from collections.abc import Callable

from session import Session

from . import (
    arguments,
    automine,
    chain,
    control,
    custom_chain,
    funding,
    generating,
    history,
    imports,
    mempool,
    mining,
    network,
    protocol,
    psbts,
    raw_transactions,
    sending,
    snapshots,
    stratum,
    wallets,
)

SCENARIOS: dict[str, Callable[[Session], None]] = {
    "arguments": arguments.run,
    "automine": automine.run,
    "chain": chain.run,
    "control": control.run,
    "custom_chain": custom_chain.run,
    "funding": funding.run,
    "generating": generating.run,
    "history": history.run,
    "imports": imports.run,
    "mempool": mempool.run,
    "mining": mining.run,
    "network": network.run,
    "protocol": protocol.run,
    "psbts": psbts.run,
    "raw_transactions": raw_transactions.run,
    "sending": sending.run,
    "snapshots": snapshots.run,
    "stratum": stratum.run,
    "wallets": wallets.run,
}
