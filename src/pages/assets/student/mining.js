// Shows the miner at work: its hashes beside the target, the header, and the blocks it has found.

import { h } from "../common/dom.js";
import { language, tr, trCount } from "../common/language.js";
import { displayHash, fromHex } from "../common/sha256.js";
import { blockTitle, coins } from "../pictures/parts.js";
import { BARRED } from "./miner.js";
import { button, card, explorer, link, zeros } from "./widgets.js";

/**
 * @typedef {import("./api.js").Me} Me
 * @typedef {import("./api.js").Work} Work
 * @typedef {import("./miner.js").Miner} Miner
 * @typedef {import("../common/dom.js").Child} Child
 */

/** @param {number} number */
const whole = (number) => String(Math.round(number));

/** The mean number of tries until a hash is at most `limit`. @param {string} limit */
const triesFor = (limit) => 2 ** 256 / (Number(BigInt(`0x${limit}`)) + 1);

/** @param {Child} label @param {string | undefined} hash @param {import("../common/dom.js").Props} [props] */
const hashRow = (label, hash, props) => h("li", props, h("span", null, label), hash && zeros(hash));

const introduction = () => [
  h(
    "ol.steps",
    null,
    h("li", null, tr("Your node puts new payments into a block, with a reward for you.")),
    h("li", null, tr("Your browser changes one number in it, the nonce, and computes the hash.")),
    h("li", null, tr("If the hash starts with enough zeros, you win. If not, it tries again.")),
  ),
  h("p.muted", null, tr("Your browser mines slowly, and only while you can see this page.")),
];

/** @param {Miner} miner @param {Work} work */
function race({ recent, best }, { target }) {
  const isWinner = (/** @type {string | undefined} */ hash) => !!hash && hash <= target;
  return h(
    "div.race",
    { key: "race" },
    h(
      "ul.goal",
      null,
      hashRow(tr("Target"), target),
      hashRow(tr("Your best"), best?.hash, { "data-winner": isWinner(best?.hash) }),
    ),
    h("p", { "aria-hidden": "true" }, h("span", null, tr("Nonce")), h("span", null, tr("Hash"))),
    h(
      "ul",
      { id: "hashes", "aria-label": tr("Latest tries") },
      recent.map(({ nonce, hash }) =>
        hashRow(whole(nonce), hash, { "data-winner": isWinner(hash) }),
      ),
    ),
  );
}

/** @param {Miner} miner @param {Work} work */
function odds({ tries }, { target, rate }) {
  /** @param {string} value @param {string} label @param {import("../common/dom.js").Props} [props] */
  const figure = (value, label, props) => h("li", props, h("strong", null, value), label);
  const wait = triesFor(target) / rate;
  const time =
    wait < 120
      ? tr("{seconds} s", { seconds: whole(Math.max(1, wait)) })
      : tr("{minutes} min", { minutes: whole(wait / 60) });
  return [
    h(
      "ul.figures",
      null,
      figure(whole(tries), tr("tries so far"), { id: "tries", "data-count": tries }),
      figure(rate < 10 ? rate.toPrecision(2) : whole(rate), tr("tries a second")),
      figure(time, tr("average wait")),
    ),
    h(
      "p.muted",
      null,
      tr("About 1 try in {tries} wins. Every browser gets the same speed, so luck decides.", {
        tries: whole(triesFor(target)),
      }),
    ),
  ];
}

/** @param {Miner} miner @param {Work} work */
function headerCard({ recent }, work) {
  const bytes = fromHex(work.header);
  const hex = (/** @type {number} */ start, /** @type {number} */ end) =>
    displayHash(bytes.subarray(start, end));
  const time = new Date(1000 * Number.parseInt(hex(68, 72), 16));
  /** @type {[string, Child, string][]} */
  const fields = [
    [tr("Version"), hex(0, 4), tr("The rules that the block follows.")],
    [
      tr("Previous block"),
      zeros(hex(4, 36)),
      tr("The hash of block {number}.", { number: work.height - 1 }),
    ],
    [
      tr("Merkle root"),
      zeros(hex(36, 68)),
      trCount(
        "One hash for {count} payments and your reward.",
        "One hash for {count} payment and your reward.",
        work.transactions - 1,
      ),
    ],
    [
      tr("Time"),
      time.toLocaleTimeString(language.code, { hourCycle: "h23" }),
      tr("When the block was put together."),
    ],
    [tr("Bits"), hex(72, 76), tr("The target, written briefly.")],
    [tr("Nonce"), whole(recent[0]?.nonce ?? 0), tr("The number that changes with every try.")],
  ];
  return card(
    tr("What you are hashing"),
    tr("This is the header of your block {number}. If it wins, you earn {coins}.", {
      number: work.height,
      coins: coins(work.reward),
    }),
    h(
      "dl.header",
      null,
      fields.map(([name, value, meaning]) => [
        h("dt", null, name),
        h("dd.mono", null, value),
        h("dd.muted", null, meaning),
      ]),
    ),
  );
}

/** @param {Me} me @param {import("./finds.js").Find[]} finds */
function findsCard(me, finds) {
  const rows = finds.map(({ hash, height, isStale, isPrivate }) =>
    h(
      "li",
      { key: hash, "data-hash": hash, "data-state": isStale ? "stale" : "kept" },
      link(
        explorer(me, `block/${hash}`),
        h("span.title", null, blockTitle(height)),
        isStale
          ? h("span.badge.warn", null, tr("Stale"))
          : h("span.badge.good", null, isPrivate ? tr("Private") : tr("In the chain")),
        zeros(hash),
      ),
    ),
  );
  return card(
    tr("Your blocks"),
    [
      !me.lesson &&
        trCount(
          "You have found {count} blocks in this class.",
          "You have found {count} block in this class.",
          me.blocks_found,
        ),
      " ",
      finds.some((find) => find.isStale) &&
        tr("A stale block lost to another one, and earns nothing."),
    ],
    h("ul.rows", { id: "finds" }, rows),
  );
}

/** @param {Me} me @param {Miner} miner */
function minerSwitch(me, miner) {
  const { isOn, problem } = miner;
  return [
    button(isOn ? tr("Stop mining") : tr("Start mining"), () => miner.turn(!isOn), {
      primary: !isOn,
      unavailable: !isOn && !me.may_mine,
      key: "switch",
    }),
    h("p.result", { role: "status", "data-tone": "warn" }, me.may_mine ? problem : tr(BARRED)),
  ];
}

/**
 * The miner of a task, which shows only what the first lesson introduces.
 * @param {Me} me
 * @param {Miner} miner
 * @param {boolean} showsBest
 */
export function plainMiner(me, miner, showsBest) {
  const [latest] = miner.recent;
  return [
    minerSwitch(me, miner),
    latest &&
      h(
        "div.race",
        { key: "race" },
        h(
          "ul.goal",
          null,
          h("li", null, h("span", null, tr("Nonce")), h("code.digits", null, latest.nonce)),
          hashRow(tr("Hash"), latest.hash),
          showsBest && hashRow(tr("Most zeros"), miner.best?.hash),
        ),
      ),
  ];
}

/** @param {Miner} miner */
export function minerState({ isOn, work, problem }) {
  if (!isOn) return "off";
  return work && !problem ? "mining" : "waiting";
}

/** @param {Me} me @param {Miner} miner @param {import("./finds.js").Find[]} finds */
export function miningPanel(me, miner, finds) {
  const { work } = miner;
  return [
    card(
      tr("Mine a block"),
      tr(
        "A hash is a number computed from data, and nobody can predict it. The first miner whose block has a hash below the target adds that block to the chain.",
      ),
      minerSwitch(me, miner),
      work ? [race(miner, work), odds(miner, work)] : introduction(),
    ),
    (finds.length > 0 || (!me.lesson && me.blocks_found > 0)) && findsCard(me, finds),
    work && headerCard(miner, work),
  ];
}
