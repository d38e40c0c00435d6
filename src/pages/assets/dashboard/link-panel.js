// The details and controls of a link.

import { h } from "../common/dom.js";
import { LINK_STATES } from "./topology.js";
import { actionButton, actionForm, empty, nodeChip, numberField } from "../common/widgets.js";
import { shape } from "../common/words.js";

const TONES = { connected: ".good", connecting: "", cut: ".warn", down: ".bad" };

/** @param {import("../model/view.js").View} view @param {string} key */
export function linkPanel(view, key) {
  const link = view.snapshot.links.find((other) => other.key === key);
  if (!link) return empty("This link does not exist at the moment shown.");
  const { a, b } = link;
  const form = actionForm(
    view,
    "Apply",
    ({ latency, jitter, bandwidth }) => ({
      action: "link",
      a,
      b,
      latency: `${Number(latency)}ms`,
      jitter: `${Number(jitter)}ms`,
      bandwidth: Number(bandwidth) ? `${Number(bandwidth)}kbit` : "unlimited",
    }),
    numberField("Latency (ms)", "latency", link.latency_ms),
    numberField("Jitter (ms)", "jitter", link.jitter_ms),
    numberField("Bandwidth (kbit/s)", "bandwidth", (link.bandwidth ?? 0) / 1000),
  );
  return h(
    "section",
    null,
    h(
      "h3",
      null,
      nodeChip(view, a),
      "↔",
      nodeChip(view, b),
      h(`span.badge${TONES[link.state]}`, null, LINK_STATES[link.state]),
      shape(link),
    ),
    view.hasAccess && [
      h(
        "div.controls",
        null,
        form,
        actionButton(view, link.up ? "Take down" : "Bring up", {
          action: "link",
          a,
          b,
          up: !link.up,
        }),
      ),
      h(
        "p.muted",
        null,
        "Latency is one way, and applies in both directions. A bandwidth of 0 is unlimited.",
      ),
    ],
  );
}
