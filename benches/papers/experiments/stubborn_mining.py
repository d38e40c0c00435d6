"""The revenue of the stubborn variants of selfish mining."""

from comparison import require
from formulas import selfish_revenue
from page import Section
from plot import BLUE, GREEN, GREY, RED, Line, Measured, Panel
from references import calculated
from runner import Point, Runner, select
from solver import solve_revenue

SOLVED = ["lead-stubborn", "equal-fork-stubborn"]
COLOURS = {"lead-stubborn": RED, "equal-fork-stubborn": GREEN, "trail-stubborn": BLUE}
# The pairs of α and γ.
CASES = [(0.4, 0.5), (0.35, 0.9)]


def panel(curves: list[Point], gamma: float) -> Panel:
    series: list[Line | Measured] = [Line("selfish", GREY, [0.2, 0.45], [0, 0], "--")]
    for strategy, colour in COLOURS.items():
        points = select(curves, strategy=strategy, gamma=gamma)
        shares = [point.number("alpha") for point in points]
        selfish = [selfish_revenue(share, gamma) for share in shares]
        series.append(Line(None, colour, shares, [point.theory("revenue") - base for point, base in zip(points, selfish)]))
        series.append(Measured(strategy, colour, shares, [point["revenue"].minus(base) for point, base in zip(points, selfish)]))
    return Panel(f"Share of the hash rate, α, at γ = {gamma}", "Revenue above selfish mining (points)", series)


def run(runner: Runner) -> Section:
    rows = []
    for alpha, gamma in CASES:
        options = f"--set strategy={','.join(SOLVED)} --set alpha={alpha} --set gamma={gamma} --set blocks=1e7"
        for point in runner.simulate("stubborn-mining", f"stubborn-{gamma}", options):
            strategy = point.parameters["strategy"]
            case, reference = f"`{strategy}`, α = {alpha}, γ = {gamma}", calculated(solve_revenue, strategy, alpha, gamma)
            rows.append(require(case, point["revenue"], reference))
    curves = runner.simulate(
        "stubborn-mining",
        "stubborn-curves",
        f"--set alpha=0.2..0.45:0.05 --set strategy={','.join(COLOURS)} --set gamma=0.5,0.9 --set blocks=1e6",
    )
    return Section(
        title="Stubborn mining",
        question="Does a miner earn more than a selfish miner if it risks more ties, or goes on mining while it is behind?",
        commands=runner.commands,
        caption="The gain of three stubborn strategies over selfish mining, against the miner's share",
        panels=[panel(curves, gamma) for _, gamma in CASES],
        rows=rows,
        notes=[
            """The [strategies](reference/strategies.md) follow Nayak, Kumar, Miller and Shi, "Stubborn mining" (2016). The lines join the
            values of [Quarry's own theory](reference/statistics.md#revenue-of-the-other-strategies). `trail-stubborn` gives up when it is
            two blocks behind, and has no independent reference."""
        ],
    )
