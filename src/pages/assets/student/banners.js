// Conditions that the student must know about for as long as they last.

import { h } from "../common/dom.js";
import { tr, trLater } from "../common/language.js";
import { icon } from "../common/widgets.js";
import { isDurable } from "./storage.js";

const NODE_STATES = {
  starting: trLater("Your node is starting. This takes a few seconds."),
  stopped: trLater(
    "Your node is stopped. Your coins are safe, and the teacher can start it again.",
  ),
  failed: trLater("Your node has failed. Your coins are safe, and the teacher can start it again."),
  unresponsive: trLater("Your node is not responding. Your coins are safe."),
};

/** @param {string} kind @param {string} text */
const banner = (kind, text) =>
  h("p.banner", { key: kind, "data-kind": kind }, icon("info"), h("span", null, text));

/** @param {import("./session.js").Session} session */
export function banners({ me, isLost, isLongLost }) {
  if (isLost) {
    const advice = isLongLost
      ? tr("The class may have a new address: scan the code on the teacher’s screen again.")
      : tr("Check your Wi-Fi.");
    const lost = tr(
      "The connection to the class is lost. Your coins are safe, and this page keeps trying.",
    );
    return banner("lost", `${lost} ${advice}`);
  }
  if (!me) return null;
  // A student has no node during the scripted steps of a lesson.
  const state = me.node === null && me.lesson ? "up" : (me.state ?? "starting");
  return [
    me.paused && banner("paused", tr("The teacher has paused the class. Nobody can pay or mine.")),
    state !== "up" && banner("node", tr(NODE_STATES[state])),
    me.away &&
      banner("away", tr("You have left the network. Nobody sees your blocks until you return.")),
    me.fast &&
      banner(
        "fast",
        tr(
          "You find blocks far faster than a browser is allowed to, and the teacher can see it. A miner with most of the hash rate can rewrite the chain: a 51% attack.",
        ),
      ),
    !isDurable() &&
      banner(
        "storage",
        tr("Keep this tab open: your browser does not let it remember who you are."),
      ),
  ];
}
