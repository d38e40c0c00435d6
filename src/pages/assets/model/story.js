// Turns the event log into the sentences of the timeline.

import { linkKey } from "./model.js";
import { coins, count, list, percent, shape } from "../common/words.js";

/**
 * @typedef {object} Event
 * @property {number} id
 * @property {number} t
 * @property {number} until Later than `t` if several records were merged.
 * @property {"block" | "reorg" | "cut" | "heal" | "payment" | "warning" | "info" | "check"} kind
 * @property {string} text
 * @property {string} [topic] Records on the same topic that are close in time become one event.
 * @property {number[]} nodes The node of each merged record.
 * @property {import("./view.js").Subject} [subject]
 * @property {import("./records.js").ReorgRecord} [reorg]
 */

/** A node reports its new tip just after the event that caused it. */
export const SETTLE_SECONDS = 0.02;
const MAX_EVENTS = 8000;
/** How many of the latest events are searched for one on the same topic. */
const MERGE_DEPTH = 40;
/** What several students do within this time of each other is one event. */
const CROWD_SECONDS = 5;
/** Stands for any guest among the nodes of an event. The lab's nodes are numbered from 1. */
const GUEST = 0;

const CLASS_SETTINGS = /** @type {const} */ ([
  ["locked", "Students can join again.", "Joining was locked."],
  ["paused", "The class was resumed.", "The class was paused."],
  ["attacks", "Attacks were forbidden.", "Attacks are allowed."],
]);

export class Story {
  /** Ascending by time. @type {Event[]} */
  events = [];
  #count = 0;
  /** The last partition that was reported, without the students. */
  #sides = "[]";

  /** @param {import("./model.js").Model} model */
  constructor(model) {
    this.model = model;
  }

  /**
   * Takes a record that the model has just applied.
   * @param {import("./records.js").LogRecord} record
   */
  apply(record) {
    const { model } = this;
    const { t } = record;
    if (record.type === "note") this.#add(t, record.level, record.text);
    if (record.type === "node" && record.state === "failed") {
      const text = `${record.name} failed${record.reason ? `: ${record.reason}` : "."}`;
      this.#add(t, "warning", text, { kind: "node", id: String(record.node) });
    }
    if (t < model.started) return;

    switch (record.type) {
      case "started":
        this.#add(
          t,
          "info",
          `The lab started with ${count(model.census.latest?.nodes ?? model.nodes.size, "node")}.`,
        );
        break;
      case "node": {
        const [before] = model.nodes.get(record.node)?.record.values.slice(-2, -1) ?? [];
        if (model.nodes.get(record.node)?.student.latest?.removed) break;
        if (before && before.name !== record.name)
          this.#add(t, "info", `${before.name} is now called ${record.name}.`);
        if (model.isStudent(record.node) && record.state === "up" && before?.state !== "up") {
          const event = this.#merge(t, "info", "join", CROWD_SECONDS, record.node);
          event.text = `${this.#names(event.nodes)} joined the network.`;
          event.subject = { kind: "node", id: String(record.node) };
          break;
        }
        // A node that joins a sample was running before.
        if (!before && model.census.latest) break;
        if (before?.state === record.state || (record.state !== "up" && record.state !== "stopped"))
          break;
        const text = `${record.name} ${record.state === "up" ? "is up" : "stopped"}.`;
        this.#add(t, record.state === "up" ? "info" : "warning", text, {
          kind: "node",
          id: String(record.node),
        });
        break;
      }
      case "diagnosis":
        this.#diagnosed(t, record);
        break;
      case "link": {
        const isNew = model.links.get(linkKey(record.a, record.b))?.record.values.length === 1;
        if (isNew && model.census.latest) break;
        // A student's links come and go with the student.
        const students = [record.a, record.b].flatMap(
          (node) => model.nodes.get(node)?.student.latest ?? [],
        );
        if (students.some(({ away, removed }) => isNew || away || removed)) break;
        const event = this.#merge(t, "info", "link", 0.2, record.a);
        const change = record.up ? `is up, with ${shape(record)}` : "is down";
        const single = `The link between ${model.name(record.a)} and ${model.name(record.b)} ${change}.`;
        event.text = event.nodes.length > 1 ? `${event.nodes.length} links changed.` : single;
        event.subject = { kind: "link", id: linkKey(record.a, record.b) };
        break;
      }
      case "partition": {
        const groups = model.sides(t);
        // Students who join or leave change the groups, but that is no new partition.
        const key = JSON.stringify(groups.map((group) => group.filter((n) => !model.isStudent(n))));
        if (model.class.latest && key === this.#sides) break;
        this.#sides = key;
        const sides = groups.map((group) => this.#names(group)).join(" / ");
        if (sides) this.#add(t, "cut", `The network was split: ${sides}.`);
        else this.#add(t, "heal", "The network was healed.");
        break;
      }
      case "class": {
        const [before] = model.class.values.slice(-2, -1);
        for (const [name, off, on] of CLASS_SETTINGS) {
          if (before && before[name] !== record[name])
            this.#add(t, "info", record[name] ? on : off);
        }
        break;
      }
      case "student": {
        const [before] = model.nodes.get(record.node)?.student.values.slice(-2, -1) ?? [];
        const name = model.name(record.node);
        if (record.removed) this.#add(t, "info", "A student was removed from the class.");
        else if (record.away !== (before?.away ?? false)) {
          const text = `${name} ${record.away ? "left" : "returned to"} the network.`;
          this.#add(t, "warning", text, { kind: "node", id: String(record.node) });
        }
        break;
      }
      case "task": {
        if (record.met < record.goals) break;
        const event = this.#merge(
          t,
          "check",
          `task ${record.step}`,
          CROWD_SECONDS,
          record.node ?? 0,
        );
        event.text = record.node
          ? `${this.#names(event.nodes)} finished the task “${record.title}”.`
          : `The task “${record.title}” is done.`;
        break;
      }
      case "inspection": {
        if (!record.response) break;
        const { node, accepted, reason } = record.response;
        const what = record.block && record.kind.endsWith("block") ? "block" : "payment";
        const text = accepted
          ? `${model.name(node)} stored a falsified ${what}${reason ? " on a side branch" : ""}.`
          : `${model.name(node)} rejected a falsified ${what}${reason ? ` (${reason})` : ""}.`;
        this.#add(t, "warning", text, { kind: "transaction", id: record.payment });
        break;
      }
      case "shares": {
        const [before] = model.shares.values.slice(-2, -1);
        if (before && before.mining !== record.mining) {
          this.#add(t, "info", record.mining ? "Mining is on." : "Mining was paused.");
        } else if (before && String(before.shares) !== String(record.shares)) {
          // In a class they change whenever a browser starts or stops mining.
          if (record.shares.some((_, i) => model.isStudent(i + 1))) break;
          const shares =
            record.shares.length > 6 ? "" : ` to ${record.shares.map(percent).join(", ")}`;
          this.#add(t, "info", `The hash shares changed${shares}.`);
        }
        break;
      }
      case "hash_rate": {
        const factor = Number(record.factor.toPrecision(3));
        this.#add(t, "info", `The total hash rate is ${factor} times that at the start.`);
        break;
      }
      case "traffic":
        this.#add(
          t,
          "info",
          `Background traffic is ${record.rate ? `${count(record.rate, "payment")} a second` : "off"}.`,
        );
        break;
      case "block_seen":
        if (!record.mined) break;
        this.#retractGuestBlock(record.hash);
        this.#found(t, record.node, record.hash);
        break;
      case "guest_block":
        this.#found(t, GUEST, record.hash);
        break;
      case "guests": {
        const before = model.guests.values.at(-2)?.length ?? 0;
        const now = record.guests.length;
        if (now !== before)
          this.#add(t, "info", `The network has ${now ? count(now, "guest") : "no guests"} now.`);
        break;
      }
      case "reorg": {
        const event = this.#merge(t, "reorg", `reorg ${record.old_tip}`, 10, record.node);
        const blocks = count(record.disconnected, "block");
        const where = model.census.latest ? " in the sample" : "";
        event.text = `Reorg${where}: ${this.#names(event.nodes)} abandoned ${blocks} after block ${record.fork_height}.`;
        event.subject = { kind: "block", id: record.old_tip };
        event.reorg = record;
        break;
      }
      case "payment": {
        if (record.label?.startsWith("welcome") && model.isStudent(record.to)) {
          const event = this.#merge(t, "payment", "welcome", CROWD_SECONDS, record.to);
          event.text = `${this.#names(event.nodes)} received ${coins(record.amount)} to start with.`;
          event.subject = { kind: "transaction", id: record.txid };
          break;
        }
        this.#paid(t, record);
        break;
      }
      case "transaction": {
        const tx = model.transactions.get(record.txid);
        const [rival] = tx ? model.rivals(tx) : [];
        if (!tx || !rival) break;
        if (tx.original !== tx.txid) {
          if (tx.payment) this.#paid(t, tx.payment);
          break;
        }
        const text = `Double spend: ${tx.name} spends the same coin as ${rival.name}.`;
        this.#add(t, "warning", text, { kind: "transaction", id: tx.txid });
        break;
      }
    }
  }

  /**
   * Reports the start and the end of each condition, but not a change of its figures.
   * @param {number} t
   * @param {import("./records.js").DiagnosisRecord} record
   */
  #diagnosed(t, { node, conditions }) {
    const history = this.model.nodes.get(node);
    const before = history?.diagnosis.values.at(-2)?.conditions ?? [];
    /** @param {typeof conditions} some @param {typeof conditions} others */
    const only = (some, others) => some.filter((a) => others.every((b) => a.name !== b.name));
    for (const { name, cause } of only(conditions, before)) {
      const event = this.#merge(t, "warning", `condition ${name}`, CROWD_SECONDS, node);
      const what = new Set(event.nodes).size > 1 ? name : `${name}: ${cause}`;
      event.text = `${this.#names(event.nodes)} reported ${what}.`;
      event.subject = { kind: "node", id: String(node) };
    }
    // A node that starts again has not been queried yet.
    if (history?.record.latest?.state !== "up") return;
    for (const { name } of only(before, conditions)) {
      const event = this.#merge(t, "info", `ended ${name}`, CROWD_SECONDS, node);
      event.text = `The condition ${name} ended for ${this.#names(event.nodes)}.`;
      event.subject = { kind: "node", id: String(node) };
    }
  }

  /**
   * Reports a payment, or corrects the report once its transaction shows it to be a fee bump.
   * @param {number} t
   * @param {import("./records.js").PaymentRecord} payment
   */
  #paid(t, { txid, from, to, amount }) {
    const { model } = this;
    const tx = model.transactions.get(txid);
    const verb = tx?.original === txid ? "sent" : "raised the fee for";
    const event = this.#merge(t, "payment", txid, Infinity, from);
    event.text = `${model.name(from)} ${verb} ${coins(amount)} to ${model.name(to)} (${tx?.name}).`;
    event.subject = { kind: "transaction", id: txid };
  }

  /** @param {number} t @param {number} node @param {string} hash */
  #found(t, node, hash) {
    const block = this.model.blocks.get(hash);
    if (!block) return;
    const payments = block.payments.flatMap(
      (txid) => this.model.transactions.get(txid)?.name ?? [],
    );
    // A burst, as from `mine 100`, is one event.
    const event = payments.length
      ? this.#add(t, "payment", "")
      : this.#merge(t, "block", `mined ${node}`, 0.1, node);
    const what = event.nodes.length > 1 ? `${event.nodes.length} blocks, up to` : "block";
    const including = payments.length ? `, which includes ${list(payments)}` : "";
    event.text = `${this.model.finder(block)} found ${what} ${block.height}${including}.`;
    event.subject = { kind: "block", id: hash };
    if (payments.length) event.nodes = [node];
  }

  /**
   * A block that a node mines to a foreign address looks like a guest's until that node reports it.
   * @param {string} hash
   */
  #retractGuestBlock(hash) {
    if (!this.model.guests.latest) return;
    const index = this.events.findLastIndex(
      ({ nodes, subject }) => subject?.id === hash && nodes.length === 1 && nodes[0] === GUEST,
    );
    if (index >= 0) this.events.splice(index, 1);
  }

  /** @param {number[]} nodes */
  #names(nodes) {
    return list([...new Set(nodes)].sort((a, b) => a - b).map((node) => this.model.name(node)));
  }

  /**
   * @param {number} t
   * @param {Event["kind"]} kind
   * @param {string} text
   * @param {Event["subject"]} [subject]
   */
  #add(t, kind, text, subject) {
    if (this.events.length >= MAX_EVENTS) this.events.splice(0, MAX_EVENTS / 10);
    /** @type {Event} */
    const event = { id: ++this.#count, t, until: t, kind, text, subject, nodes: [] };
    this.events.splice(this.events.findLastIndex((other) => other.t <= t) + 1, 0, event);
    return event;
  }

  /**
   * Adds `node` to the event on `topic` of the last `seconds`, or else to a new one.
   * @param {number} t
   * @param {Event["kind"]} kind
   * @param {string} topic
   * @param {number} seconds
   * @param {number} node
   */
  #merge(t, kind, topic, seconds, node) {
    const recent = this.events.slice(-MERGE_DEPTH).findLast((event) => event.topic === topic);
    const mergeable = recent && t - recent.until <= seconds && recent.nodes.length < MAX_EVENTS;
    const event = mergeable ? recent : this.#add(t, kind, "");
    event.nodes.push(node);
    return Object.assign(event, { topic, until: Math.max(event.until, t) });
  }
}
