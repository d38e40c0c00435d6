// The student's place in the network.

import { h } from "../common/dom.js";
import { tr, trCount } from "../common/language.js";
import { card, dotOf, link, member, shownName, who } from "./widgets.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {import("./api.js").Member} Member
 */

/** More peers or longer names would overlap in the drawing. */
const DRAWN_PEERS = 8;
const NAME_LENGTH = 11;

/** @param {string} name */
function shorten(name) {
  const letters = [...name];
  return letters.length > NAME_LENGTH ? `${letters.slice(0, NAME_LENGTH - 1).join("")}…` : name;
}

/** The student's node amid its peers. The lists below say the same. @param {Me} me @param {Member[]} peers */
function drawing(me, peers) {
  const placed = peers.slice(0, DRAWN_PEERS).map((peer, i, drawn) => {
    const angle = (2 * Math.PI * i) / drawn.length;
    return { peer, x: 112 * Math.sin(angle), y: -66 * Math.cos(angle) };
  });
  return h(
    "svg.peers",
    { viewBox: "-160 -100 320 200", "aria-hidden": "true" },
    placed.map(({ peer, x, y }) =>
      h(
        "g",
        { key: peer.node },
        h("line", { x2: x, y2: y }),
        h("circle", { cx: x, cy: y, r: 10, fill: peer.color }),
        h("text", { x, y: y + (y < -1 ? -16 : 25) }, shorten(shownName(peer))),
      ),
    ),
    h("circle.own", { key: "own", r: 23, stroke: member(me, me.node)?.color }),
    h("text.own", { key: "own", y: 5 }, tr("You")),
  );
}

/** @param {Me} me @param {string} title @param {Member[]} members */
const group = (me, title, members) =>
  members.length > 0 &&
  h(
    "div",
    { key: title },
    h("h3", null, title),
    h(
      "ul.members",
      null,
      members.map(({ node }) => h("li", { key: node }, dotOf(me, node), who(me, node))),
    ),
  );

/** @param {Me} me @param {number} reached @param {number} running */
function reach(me, reached, running) {
  if (me.away) return tr("You have left the network, so no block or payment reaches you.");
  if (!reached) return tr("Your node cannot reach any other node.");
  if (reached === running)
    return trCount(
      "You can reach everyone: {count} other nodes.",
      "You can reach everyone: {count} other node.",
      running,
    );
  return tr("You can reach only {reached} of the {running} other nodes.", { reached, running });
}

/** @param {Me} me */
export function networkPanel(me) {
  const others = me.nodes.filter(({ node }) => node !== me.node);
  const running = others.filter(({ up }) => up);
  const peers = running.filter(({ peer }) => peer);
  const cutOff = running.filter(({ reachable }) => !reachable);
  const stopped = others.filter(({ up }) => !up);
  return card(
    tr("Your place in the network"),
    tr(
      "Your node is a program on the teacher’s computer that checks every block for you. It talks to a few peers, and they pass everything on.",
    ),
    drawing(me, peers),
    h(
      "p.result",
      { id: "reach", "data-tone": me.away || cutOff.length ? "warn" : "good" },
      reach(me, running.length - cutOff.length, running.length),
    ),
    group(me, tr("Your peers"), peers),
    !me.away && group(me, tr("Out of reach"), cutOff),
    group(me, tr("Not running"), stopped),
    h("p.more", { key: "more" }, link(`./#node=${me.node}`, tr("See the whole network"))),
  );
}
