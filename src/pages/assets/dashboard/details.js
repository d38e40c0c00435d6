// The tabs below the tree: charts, nodes, payments and the details of the selected thing.

import { blockPanel } from "./block-panel.js";
import { charts } from "./charts.js";
import { h } from "../common/dom.js";
import { groupTable } from "./group-table.js";
import { linkPanel } from "./link-panel.js";
import { miningControls } from "./mining-controls.js";
import { nodePanel } from "./node-panel.js";
import { nodeTable } from "./node-table.js";
import { paymentList } from "./payment-list.js";
import { roster } from "./roster.js";
import { transactionPanel } from "./transaction-panel.js";
import { icon } from "../common/widgets.js";

/** @typedef {import("../model/view.js").View} View */

const PANELS = {
  block: blockPanel,
  transaction: transactionPanel,
  node: nodePanel,
  link: linkPanel,
};

/** @param {View} view @param {import("../model/view.js").Subject} subject */
function subjectTitle({ model }, { kind, id }) {
  if (kind === "node") return model.name(Number(id));
  if (kind === "link") return "Link";
  if (kind === "block") return `Block ${model.blocks.get(id)?.height ?? ""}`;
  const tx = model.transactions.get(id);
  return tx && model.isDoubleSpent(tx) ? "Double spend" : (tx?.name ?? "Transaction");
}

/**
 * @param {View} view
 * @param {(() => import("../common/dom.js").Child) | undefined} events Present if they have no card.
 */
export function details(view, events) {
  const { subject } = view;
  const { census } = view.snapshot;
  /** @type {[import("../model/view.js").Tab, string, () => import("../common/dom.js").Child][]} */
  const tabs = [
    ["charts", "Charts", () => charts(view)],
    ["nodes", census ? "Sample" : "Nodes", () => nodeTable(view)],
    ["payments", "Payments", () => paymentList(view)],
  ];
  if (view.hasAccess) tabs.push(["mining", "Mining", () => miningControls(view)]);
  if (events) tabs.push(["events", "Events", () => h("div.events", null, events())]);
  if (view.classroom.isOwner) tabs.unshift(["class", "Class", () => roster(view)]);
  if (census) tabs.unshift(["groups", "Groups", () => groupTable(view, census)]);
  if (subject)
    tabs.push([
      "subject",
      subjectTitle(view, subject),
      () => PANELS[subject.kind](view, subject.id),
    ]);
  // A lesson is about its own nodes, so the roster is not what it opens with.
  const wanted = view.tab ?? (view.model.caption.latest && !census ? "charts" : null);
  const current = Math.max(
    0,
    tabs.findIndex(([tab]) => tab === wanted),
  );
  const [tab, title, content] = tabs[current];

  /** @param {KeyboardEvent} event */
  const onkeydown = (event) => {
    const step = { ArrowRight: 1, ArrowLeft: tabs.length - 1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const buttons = [
      .../** @type {HTMLElement} */ (event.currentTarget).querySelectorAll("button"),
    ];
    const next =
      buttons[
        (buttons.indexOf(/** @type {HTMLButtonElement} */ (event.target)) + step) % tabs.length
      ];
    next.focus();
    next.click();
  };
  const buttons = tabs.map(([tab, title], i) =>
    h(
      "button",
      {
        key: tab,
        class: tab === "subject" && "subject",
        role: "tab",
        "aria-selected": String(i === current),
        tabindex: i === current ? 0 : -1,
        onclick: () => view.set({ tab }),
      },
      title,
    ),
  );
  return [
    h(
      "div.tabs",
      null,
      h("div", { role: "tablist", onkeydown }, buttons),
      subject &&
        h(
          "button.close",
          { "aria-label": "Close the details", onclick: () => view.dismiss() },
          icon("close"),
        ),
      h(
        "button.enlarge",
        {
          key: "enlarge",
          "aria-label": view.isEnlarged ? "Shrink the details" : "Enlarge the details",
          onclick: () => view.set({ isEnlarged: !view.isEnlarged }),
        },
        icon(view.isEnlarged ? "shrink" : "enlarge"),
      ),
    ),
    h(
      "div.panel",
      {
        key: tab === "subject" ? `${subject?.kind} ${subject?.id}` : tab,
        role: "tabpanel",
        "aria-label": title,
      },
      content(),
    ),
  ];
}
