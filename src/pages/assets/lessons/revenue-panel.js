// Each miner's part of the best chain beside its share of the hash rate.

import { h } from "../common/dom.js";
import { byWork } from "../model/model.js";
import { foundAgainstShare, minedBlocks } from "../model/statistics.js";
import { tr, trCount } from "../common/language.js";
import { percent } from "../common/words.js";
import { nameTag } from "./names.js";

/** Below this many blocks, luck often moves a revenue by more than ten percentage points. */
const SMALL_SAMPLE = 100;

/** @param {number} fraction */
const part = (fraction) => (fraction ? percent(fraction) : "0%");

/** @param {string} kind @param {string} label @param {number} fraction */
const bar = (kind, label, fraction) =>
  h(
    "div",
    { "data-field": kind },
    h("small", null, label),
    h(
      "span.lp-track",
      null,
      h(kind === "share" ? "span.lp-bar.hatched" : "span.lp-bar", {
        style: { width: `${100 * fraction}%` },
      }),
    ),
    h("strong", null, part(fraction)),
  );

/** @param {import("../model/view.js").View} view */
export function revenueLessonPanel(view) {
  const { snapshot } = view;
  const mined = minedBlocks(snapshot);
  // As in a report, an attacker's lead counts: the public blocks beside it are about to become stale.
  const secret = snapshot.running.flatMap(({ isAttacker, tip }) => (isAttacker && tip) || []);
  const [tip] = [snapshot.tip ?? [], secret].flat().sort(byWork);
  const kept = mined.filter((block) => tip && snapshot.contains(tip, block));
  const shares = mined.length ? foundAgainstShare(snapshot, mined) : [];
  /** @param {import("../model/snapshot.js").LabNode[]} nodes @param {import("../common/dom.js").Child} name */
  const row = (nodes, name) => {
    const numbers = new Set(nodes.map(({ node }) => node));
    const own = mined.filter(({ miner }) => numbers.has(miner ?? 0));
    const inChain = own.filter((block) => snapshot.best.has(block)).length;
    const earned = kept.filter(({ miner }) => numbers.has(miner ?? 0)).length;
    const withheld = own.filter((block) => snapshot.withheld.has(block)).length;
    const stale = own.filter(
      (block) => !snapshot.withheld.has(block) && snapshot.stateOf(block) === "stale",
    ).length;
    const [{ node, color, isStudent }] = nodes;
    // The lab sets no share for a browser, so only the blocks that it has found can be compared.
    const comparison = isStudent
      ? bar("share", tr("blocks found"), own.length / (mined.length || 1))
      : bar(
          "share",
          tr("hash rate"),
          shares.find((other) => other.node.node === node)?.share ?? nodes[0].share,
        );
    return h(
      "li",
      { key: node, "data-node": node, "data-blocks": inChain, style: { "--color": color } },
      h(
        "span.lp-who",
        null,
        name,
        h(
          "small",
          null,
          withheld > 0
            ? tr("{kept} kept, {stale} stale, {withheld} withheld", {
                kept: inChain,
                stale,
                withheld,
              })
            : tr("{kept} kept, {stale} stale", { kept: inChain, stale }),
        ),
      ),
      h(
        "div.lp-pair",
        null,
        comparison,
        bar("revenue", tr("revenue"), earned / (kept.length || 1)),
      ),
    );
  };
  const students = snapshot.nodes.filter(({ isStudent }) => isStudent);
  const others = snapshot.nodes.filter(
    ({ node, isStudent, share }) =>
      !isStudent && (share > 0 || mined.some(({ miner }) => miner === node)),
  );
  const learner = view.caption?.task?.learner;
  others.sort((a, b) => Number(b.node === learner) - Number(a.node === learner));
  return [
    h("h3", null, tr("Revenue beside hash rate")),
    h(
      "ul.lp-revenue",
      null,
      others.map((node) => row([node], nameTag(view, node.node))),
      students.length > 0 &&
        row(students, trCount("{count} students", "{count} student", students.length)),
    ),
    h(
      "p.lp-note",
      { "data-field": "sample" },
      h(
        "strong",
        null,
        tr("Blocks in the chain: {kept} of {found} found.", {
          kept: kept.length,
          found: mined.length,
        }),
      ),
      secret.length > 0 && [" ", tr("A withheld lead counts.")],
      kept.length < SMALL_SAMPLE && [" ", tr("With so few, luck can explain a large difference.")],
    ),
  ];
}
