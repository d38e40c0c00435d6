//! An attacker that has links.

use super::run::{Files, run_finds, scenario};

/// Node 3 is selfish. Its links take 10 ms, and that between the honest nodes `latency`.
fn triangle(latency: &str, more: &str, finds: &[(u64, usize)]) -> Files {
    let text = format!(
        "node = [{{ name = 'a' }}, {{ name = 'b' }}, {{ name = 'x', strategy = 'selfish', linked = true }}]\n\
         link = [{{ a = 1, b = 2, latency = '{latency}' }}]\nnetwork.latency = '10ms'\nend.blocks = 1\n\
         model.hop_delay = 0\nmodel.validation_delay = '1ms'\nmodel.reaction_delay = '2ms'\n{more}"
    );
    run_finds(scenario(&text), finds)
}

fn arrivals(files: &Files) -> String {
    files
        .rows("arrivals.csv", &["node", "seen_at"])
        .iter()
        .map(|row| row.trim_end_matches('0'))
        .collect::<Vec<_>>()
        .join(", ")
}

#[test]
fn attacker_answers_when_the_rival_has_reached_it_and_does_not_relay_the_rival() {
    let files = triangle("500ms", "", &[(1_000, 3), (2_000, 1)]);
    let found = arrivals(&files).replace("b 2.023, a 2.023", "a 2.023, b 2.023");
    assert_eq!(found, "x 1., a 2., x 2.01, a 2.023, b 2.023, b 2.5");
}

#[test]
fn attacker_relays_a_block_that_it_adopts() {
    assert_eq!(arrivals(&triangle("500ms", "", &[(1_000, 1)])), "a 1., x 1.01, b 1.023");
}

#[test]
fn faster_path_decides_the_tie_with_each_relay() {
    for relay in ["flood", "announce", "compact"] {
        for (latency, stale) in [("15ms", "x true"), ("100ms", "a true")] {
            let files = triangle(
                latency,
                &format!("model.relay = '{relay}'"),
                &[(1_000, 3), (2_000, 1), (3_000, 2)],
            );
            assert!(
                files.rows("blocks.csv", &["miner", "stale"]).contains(&stale.to_owned()),
                "{relay} {latency}"
            );
        }
    }
}

#[test]
fn heal_reveals_no_private_block() {
    let steps = "step = [{ action = 'cut', groups = [[2]] }, { at = '4s', action = 'heal' }]";
    let files = triangle("500ms", steps, &[(1_000, 1), (2_000, 3), (3_000, 3), (9_000, 3)]);
    assert!(
        arrivals(&files).starts_with("a 1., x 1.01, x 2., x 3., b 4.06, x 9., "),
        "{}",
        arrivals(&files)
    );
    assert_eq!(files.summary()["results"]["height"], 4);
}
