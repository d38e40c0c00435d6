// The details and controls of one node.

import { h } from "../common/dom.js";
import { linkKey } from "../model/model.js";
import { studentControls } from "./roster.js";
import { minedBlocks } from "../model/statistics.js";
import {
  actionButton,
  actionForm,
  empty,
  explorerLink,
  facts,
  feeField,
  nodeChip,
  nodeField,
  numberField,
  opener,
} from "../common/widgets.js";
import { coins, count, percent } from "../common/words.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/snapshot.js").LabNode} LabNode
 */

const TONES = {
  starting: "",
  up: ".good",
  stopped: ".warn",
  failed: ".bad",
  unresponsive: ".bad",
};
/** A balance is requested again after any record, but at most this often. */
const REFRESH_SECONDS = 1;
const UNAVAILABLE =
  "Stop, Kill and Start are unavailable: the lab did not start this node. A node that returns rejoins by itself.";

/** @param {LabNode} node */
export function stateBadge({ state, isAttacker, isAway, isStuck }) {
  if (isStuck) return h("span.badge.bad", null, "stuck");
  if (state === "up" && isAttacker) return h("span.badge.bad", null, "attacker");
  if (state === "up" && isAway) return h("span.badge.warn", null, "left the network");
  return h(`span.badge${TONES[state]}`, null, state === "unresponsive" ? "not responding" : state);
}

/** @param {import("../model/records.js").Condition} condition */
export const conditionBadge = ({ name, blocking }) =>
  h(blocking ? "span.badge.bad" : "span.badge.warn", null, name);

/** @param {View} view @param {LabNode} node */
export function tipOpener(view, node) {
  const letter = view.snapshot.branchOf(node)?.letter;
  return (
    node.tip && [
      opener(view, { kind: "block", id: node.tip.hash }, `Block ${node.tip.height}`),
      view.snapshot.withheld.has(node.tip) ? ", withheld" : letter && `, branch ${letter}`,
    ]
  );
}

/**
 * Gives one node `share` percent, and the others the rest in their present proportions.
 * @param {number[]} shares
 * @param {number} chosen An index of `shares`.
 * @param {number} share
 */
function rebalance(shares, chosen, share) {
  const others = shares.reduce((sum, own, i) => sum + (i === chosen ? 0 : own), 0);
  return shares.map((own, i) =>
    i === chosen ? share : (100 - share) * (others ? own / others : 1 / (shares.length - 1)),
  );
}

/**
 * The students' shares follow from who mines, so the form divides only the rest.
 * @param {View} view
 * @param {LabNode} self
 */
function shareForm(view, self) {
  const { model, snapshot } = view;
  if (!model.hasMiners || self.isStudent) return null;
  const shares = snapshot.shares.filter((_, i) => !model.isStudent(i + 1));
  const index = snapshot.shares.filter(
    (_, i) => i + 1 < self.node && !model.isStudent(i + 1),
  ).length;
  const total = shares.reduce((sum, share) => sum + share, 0) || 1;
  const label = shares.length < snapshot.shares.length ? "Share without students" : "Hash share";
  return actionForm(
    view,
    "Set",
    ({ share }) => ({ action: "shares", shares: rebalance(shares, index, Number(share)) }),
    numberField(`${label} (%)`, "share", Number(((100 * self.share) / total).toFixed(1)), {
      max: 100,
    }),
  );
}

/** @param {View} view @param {LabNode} self */
function controls(view, self) {
  const { nodes } = view.snapshot;
  const { node } = self;
  const other = nodes.find((candidate) => candidate !== self)?.node;
  const unavailable = view.model.lab?.attached && h("p.muted", null, UNAVAILABLE);
  if (self.state === "stopped" || self.state === "failed") {
    if (unavailable) return unavailable;
    return h("div.controls", null, actionButton(view, "Start", { action: "start", node }));
  }
  if (self.state === "unresponsive")
    return h("div.controls", null, actionButton(view, "Kill", { action: "kill", node }));
  const [partner] = [...view.selection].filter((selected) => selected !== node);
  const canLink =
    view.selection.size === 2 &&
    view.selection.has(node) &&
    !view.model.links.has(linkKey(node, partner));
  return [
    h(
      "div.controls",
      null,
      actionButton(view, "Mine a block", { action: "mine", node, count: 1 }),
      !unavailable && actionButton(view, "Stop", { action: "stop", node }),
      !unavailable && actionButton(view, "Kill", { action: "kill", node }),
      canLink &&
        actionButton(view, `Link to ${view.model.name(partner)}`, {
          action: "link",
          a: node,
          b: partner,
          up: true,
        }),
    ),
    h(
      "div.controls",
      null,
      actionForm(
        view,
        "Pay",
        ({ to, amount, fee }) => ({
          action: "pay",
          from: node,
          to: Number(to),
          amount,
          fee: fee || undefined,
        }),
        numberField("Coins", "amount", 1),
        nodeField(view, "To", "to", other),
        feeField(),
      ),
      shareForm(view, self),
    ),
    unavailable,
  ];
}

/**
 * Returns what the node reports now, or else what the log says of the moment shown.
 * @param {View} view
 * @param {LabNode} self
 * @param {boolean} isReachable
 * @returns {[string, import("../common/dom.js").Child][]}
 */
function walletFacts({ model, snapshot, queries, isSaved }, { node, tip, balance }, isReachable) {
  const version = `${tip?.hash} ${model.transactions.size} ${Math.floor(model.now / model.second / REFRESH_SECONDS)}`;
  const wallet = /** @type {import("../model/records.js").NodeResponse | undefined} */ (
    isReachable && !isSaved ? queries.get(`node/${node}`, version).value : undefined
  );
  const confirmed = balance?.confirmed ?? wallet?.balance;
  const pending = balance?.pending ?? wallet?.unconfirmed ?? "0";
  const unconfirmed = Number(pending) > 0 && `, and ${coins(pending)} unconfirmed`;
  const known = isReachable && !isSaved ? "–" : count(snapshot.mempool(node).length, "payment");
  return [
    ["Balance", confirmed ? [coins(confirmed), unconfirmed] : "–"],
    ["Mempool", wallet ? count(wallet.mempool, "transaction") : known],
  ];
}

/** @param {LabNode} node @returns {[string, string][]} */
const versionFacts = ({ version }) => (version ? [["Version", version]] : []);

/** @param {View} view @param {string} id */
export function nodePanel(view, id) {
  const { snapshot, model } = view;
  const self = snapshot.byNumber.get(Number(id));
  if (!self && snapshot.census)
    return empty("This node is outside the sample. A node joins it when an action names the node.");
  if (!self) return empty("This node does not exist at the moment shown.");
  const { node } = self;
  const isReachable = self.state === "up" && view.t === Infinity && view.connection === "live";
  const student = view.classroom.students.find((other) => other.node === node);
  const found = minedBlocks(snapshot).filter((block) => block.miner === node).length;
  const links = snapshot.links
    .filter(({ a, b }) => a === node || b === node)
    .map((link) =>
      opener(
        view,
        { kind: "link", id: link.key },
        model.name(link.a + link.b - node),
        link.state !== "connected" && ` (${link.state})`,
      ),
    );
  return h(
    "div.columns.two",
    null,
    h(
      "section",
      null,
      h(
        "h3",
        null,
        nodeChip(view, node),
        stateBadge(self),
        isReachable && explorerLink(view, self.explorer, ""),
      ),
      self.reason && h("p.reason", null, self.reason),
      self.conditions.map((condition) =>
        h("p.condition", null, conditionBadge(condition), ` ${condition.cause}; ${condition.remedy}`),
      ),
      facts([
        ["Tip", tipOpener(view, self)],
        [
          "Mining",
          [
            model.hasMiners && `${percent(self.share)} of the hash rate, `,
            `${count(found, "block")} found`,
          ],
        ],
        ...walletFacts(view, self, isReachable),
        [
          snapshot.census ? "Links in the sample" : "Links",
          self.isAttacker
            ? "None: its strategy decides when the others receive its blocks."
            : h("span.chips", null, links),
        ],
        ...versionFacts(self),
      ]),
    ),
    view.hasAccess &&
      h(
        "section",
        null,
        self.isStudent && student && studentControls(view, student),
        controls(view, self),
      ),
  );
}
