"""Eyal and Sirer's revenue of selfish mining."""

from functools import partial

from comparison import require
from formulas import selfish_revenue
from page import Section
from plot import BLUE, GREEN, GREY, RED, Line, Measured, Panel
from references import calculated
from runner import Runner, select


def run(runner: Runner) -> Section:
    exact = runner.simulate("selfish-mining", "selfish", "--set gamma=0,0.5 --set block_time=10m --set blocks=1e7")
    curves = runner.simulate(
        "selfish-mining",
        "selfish-curves",
        "--set alpha=0.1..0.45:0.05 --set gamma=0,0.5,1 --set block_time=10m --set blocks=2e5",
    )
    series: list[Line | Measured] = [Line("Honest mining", GREY, [0.1, 0.45], [0.1, 0.45], "--")]
    for gamma, colour in [(1, GREEN), (0.5, RED), (0, BLUE)]:
        points = select(curves, gamma=gamma)
        shares = [point.number("alpha") for point in points]
        series.append(Line.of(None, colour, shares, partial(selfish_revenue, gamma=gamma)))
        series.append(Measured(f"γ = {gamma}", colour, shares, [point["revenue"] for point in points]))
    return Section(
        title="Selfish mining",
        question="What revenue does a miner get if it withholds its blocks, and publishes them to make honest blocks stale?",
        commands=runner.commands,
        caption="The revenue of selfish mining against the miner's share, for three values of γ",
        panels=[Panel("Share of the hash rate, α", "Revenue (%)", series)],
        rows=[
            require(
                f"α = {point.number('alpha')}, γ = {point.number('gamma'):g}",
                point["revenue"],
                calculated(selfish_revenue, point.number("alpha"), point.number("gamma")),
            )
            for point in exact
        ],
        notes=[
            """The strategy is that of Eyal and Sirer, "Majority is not enough" (2014), and the lines are its
            [closed form](reference/statistics.md#revenue-of-selfish-mining).
            By that form, it pays from α = 1/3 at γ = 0, and from α = 1/4 at γ = 0.5."""
        ],
    )
