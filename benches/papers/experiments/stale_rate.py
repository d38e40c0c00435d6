"""The stale rate of equal miners against the latency."""

from comparison import compare, percent
from page import Section
from plot import BLUE, RED, Line, Measured, Panel
from references import calculated
from runner import Runner

BLOCK_TIME = 600
LATENCIES = [2, 10, 20, 40, 60]
NODES = 4
OTHER_NODES = [2, 8, 32]


def approximation(nodes: int, latency: float) -> float:
    """While a main-chain block travels, the other miners find x blocks, which become stale."""
    x = (1 - 1 / nodes) * latency / BLOCK_TIME
    return x / (1 + x)


def run(runner: Runner) -> Section:
    common, longest = "--set block_time=10m --set blocks=1e6", LATENCIES[-1]
    by_latency = runner.simulate("stale-rate", "stale", f"--set latency={','.join(f'{time}s' for time in LATENCIES)} {common}")
    by_nodes = runner.simulate(
        "stale-rate", "stale-nodes", f"--set nodes={','.join(map(str, OTHER_NODES))} --set latency={longest}s {common}"
    )
    cases = [(NODES, latency) for latency in LATENCIES] + [(nodes, longest) for nodes in OTHER_NODES]
    rates = {case: point["stale_rate"] for case, point in zip(cases, by_latency + by_nodes, strict=True)}
    excess = {nodes: approximation(nodes, longest) - rates[nodes, longest].value for nodes in (OTHER_NODES[0], OTHER_NODES[-1])}
    series: list[Line | Measured] = [
        Line.of("Approximation", RED, [0, longest], lambda latency: approximation(NODES, latency)),
        Measured(f"Quarry, {NODES} miners", BLUE, LATENCIES, [rates[NODES, latency] for latency in LATENCIES]),
    ]
    return Section(
        title="Stale rate and latency",
        question="What fraction of the blocks is stale if equal miners find one every 10 minutes, and each takes a while to arrive?",
        commands=runner.commands,
        caption="The stale rate against the latency",
        panels=[Panel("Latency (s)", "Stale rate (%)", series)],
        rows=[
            compare(f"{nodes} miners, {latency} s", rate, calculated(approximation, nodes, latency), percent(3))
            for (nodes, latency), rate in rates.items()
        ],
        notes=[
            f"""The reference is the [approximation](reference/statistics.md#stale-rate) that Quarry's reports use. It is too high for few
            miners and a long latency. It leaves out that the miner of a competing block also mines on the new height at once, so
            that the chain grows faster. That miner's share vanishes as the number of miners grows, which the second command tests.
            At {longest} s, the approximation minus the result is {percent(2).number(excess[OTHER_NODES[0]])} points with
            {OTHER_NODES[0]} miners, and {percent(2).number(excess[OTHER_NODES[-1]])} points with {OTHER_NODES[-1]}."""
        ],
    )
