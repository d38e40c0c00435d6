"""Rosenfeld's probability of a double spend."""

from comparison import require
from formulas import race_success
from page import Section
from plot import BLUE, GREEN, RED, Line, Measured, Panel
from references import calculated
from runner import Point, Runner, select

CONFIRMATIONS = 6
GIVE_UP = 20


def run(runner: Runner) -> Section:
    def simulate(out: str, options: str) -> list[Point]:
        return runner.simulate("race-attack", out, f"{options} --set give_up={GIVE_UP} --set block_time=10m")

    exact = simulate("race", f"--set q=0.1,0.3 --set n={CONFIRMATIONS} --set trials=1e7 --set end.blocks=1e7")
    curves = simulate("race-curves", "--set n=1..6 --set q=0.1,0.2,0.3 --set trials=2e4")
    series: list[Line | Measured] = []
    for q, colour in [(0.3, RED), (0.2, GREEN), (0.1, BLUE)]:
        points = select(curves, q=q)
        ns = [point.number("n") for point in points]
        series.append(Line(None, colour, ns, [race_success(q, int(n)) for n in ns]))
        series.append(Measured(f"q = {q}", colour, ns, [point["success_rate"] for point in points]))
    return Section(
        title="Double spending",
        question="How often does an attacker with one pre-mined block reverse a payment that has n confirmations?",
        commands=runner.commands,
        caption="The success rate of a double spend against the number of confirmations",
        panels=[Panel("Confirmations", "Success rate (%)", series)],
        rows=[
            require(
                f"q = {point.number('q')}, n = {CONFIRMATIONS}",
                point["success_rate"],
                calculated(race_success, point.number("q"), CONFIRMATIONS),
            )
            for point in exact
        ],
        notes=[
            f"""The model is that of Rosenfeld, "Analysis of hashrate-based double-spending" (2014), and the lines are its
            [closed form](reference/statistics.md#success-of-the-race-attack). That attacker never gives up. Quarry's gives up when it is
            {GIVE_UP} blocks behind, from where it would win with a chance of at most (q / (1 − q))^{GIVE_UP}.
            The first command ends at 10⁷ blocks, before its limit of trials."""
        ],
    )
