"""The stale rate against block size and interval, in a network like Bitcoin's of 2015."""

from collections.abc import Sequence
from itertools import pairwise

from comparison import Row, claim, compare, percent
from estimate import Estimate
from page import Section
from plot import BLUE, GREEN, GREY, RED, Line, Measured, Panel
from references import Publication
from runner import Runner, select

MEGABYTES = [0.1, 0.25, 0.5, 1, 2, 4]
INTERVALS = {"10m": (600, BLUE), "5m": (300, GREEN), "150s": (150, RED)}
GERVAIS = Publication(
    "Gervais et al.",
    "https://github.com/arthurgervais/Bitcoin-Simulator/blob/3caab70/results.html",
    """the results of the simulator for "On the security and performance of proof of work blockchains" (2016): `results.html` at
    commit `3caab70`, the tables "Standard" under "Impact of Block Size\"""",
)
# Their rows for these sizes and 10 minutes: the stale rates, and the median delays in seconds.
PUBLISHED_RATES = [0.0032, 0.0088, 0.0163, 0.0317, 0.0624, 0.1185]
PUBLISHED_DELAYS = [3.18, 7.03, 13.62, 27.67, 57.79, 133.3]


def trend(case: str, lines: Sequence[Sequence[Estimate]]) -> Row:
    """The trend holds if every step rises by more than the two intervals."""
    steps = [later.low > earlier.high for line in lines for earlier, later in pairwise(line)]
    return claim(case, f"Rises in {sum(steps)} of {len(steps)} steps", GERVAIS.quote("Rises"), all(steps))


def run(runner: Runner) -> Section:
    sizes = ",".join(str(round(size * 1e6)) for size in MEGABYTES)
    grid = runner.simulate("block-size", "sizes", f"--set block_size={sizes} --set block_time={','.join(INTERVALS)} --set blocks=2e4")
    points = {interval: select(grid, block_time=interval) for interval in INTERVALS}
    rates = {interval: [point["stale_rate"] for point in line] for interval, line in points.items()}
    delays = {interval: [point.runs[0].summary()["results"]["median_delay"] for point in line] for interval, line in points.items()}
    one = MEGABYTES.index(1)

    by_size: list[Line | Measured] = [Line("Gervais et al., 600 s", GREY, MEGABYTES, PUBLISHED_RATES, "--")]
    by_delay: list[Line | Measured] = [
        Line("Gervais et al., 600 s", GREY, [100 * time / 600 for time in PUBLISHED_DELAYS], PUBLISHED_RATES, "--")
    ]
    for interval, (seconds, colour) in INTERVALS.items():
        label = f"Quarry, {seconds} s"
        by_size.append(Measured(label, colour, MEGABYTES, rates[interval], "joined"))
        by_delay.append(Measured(label, colour, [100 * time / seconds for time in delays[interval]], rates[interval]))
    ticks = [0.3, 1, 3, 10, 30]
    return Section(
        title="Block size and stale rate",
        question="How does the stale rate depend on the size of the blocks and on their interval, in the Internet of 2015?",
        commands=runner.commands,
        caption="The stale rate against the block size, and against the median delay, for three block intervals",
        panels=[
            Panel("Block size (MB)", "Stale rate (%)", by_size, log_ticks=(MEGABYTES, ticks)),
            Panel("Median delay (% of the block interval)", "Stale rate (%)", by_delay, log_ticks=(ticks, ticks)),
        ],
        rows=[
            trend("Stale rate as the blocks grow", list(rates.values())),
            trend("Stale rate as the interval shrinks", list(zip(*rates.values()))),
            compare("Stale rate, 1 MB every 10 minutes", rates["10m"][one], GERVAIS.quote(PUBLISHED_RATES[one]), percent(2)),
        ],
        notes=[
            f"""Only the trend is comparable, because the networks are not the same. A block of 1 MB has a median delay of
            {PUBLISHED_DELAYS[one]:.1f} s in that of Gervais et al., and of
            {delays["10m"][one]:.1f} s among the scenario's 500 nodes. The right plot
            removes that difference. The stale rate divided by the delay's fraction of the interval is then
            {PUBLISHED_RATES[one] * 600 / PUBLISHED_DELAYS[one]:.2f} in theirs, and {rates["10m"][one].value * 600 / delays["10m"][one]:.2f}
            here. The cause of the remaining difference is not known.""",
        ],
    )
