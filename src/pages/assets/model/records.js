// The types of the lab's event log and of its HTTP responses. `t` is in seconds since the start.

/**
 * @typedef {{address: string | null, amount: string, node: number | null}} Output
 * @typedef {"starting" | "up" | "stopped" | "failed" | "unresponsive"} NodeState
 *
 * @typedef {{type: "lab", chain: string, block_time: number | null, seed: number, topology: string,
 *   started_at: number, version: string, attached: boolean}} LabRecord
 * @typedef {{type: "node", node: number, name: string, color: string, state: NodeState,
 *   explorer: string | null, reason: string | null}} NodeRecord
 * @typedef {{name: string, cause: string, remedy: string, blocking: boolean}} Condition
 * @typedef {{type: "diagnosis", node: number, version: string | null, conditions: Condition[]}}
 *   DiagnosisRecord
 * @typedef {{type: "link", a: number, b: number, latency_ms: number, jitter_ms: number,
 *   bandwidth: number | null, up: boolean}} LinkRecord
 * @typedef {{peer: string, nodes: number[]}} Guest
 * @typedef {{type: "shares", shares: number[], mining: boolean}} SharesRecord
 * @typedef {{type: "speed", speed: number, paused: boolean}} SpeedRecord
 * @typedef {{type: "census", nodes: number, running: number, links: number, tip_count: number,
 *   groups: {name: string, first: number | null, nodes: number, running: number, share: number}[],
 *   tips: {hash: string, height: number, nodes: number[]}[]}} CensusRecord
 * @typedef {{type: "reorg", node: number, fork_height: number, old_tip: string, new_tip: string,
 *   disconnected: number, connected: number}} ReorgRecord
 * @typedef {{type: "payment", txid: string, from: number, to: number, amount: string,
 *   label: string | null, fee?: string, size?: number}} PaymentRecord
 * @typedef {"hash" | "ledger" | "copies" | "payments" | "block_hash" | "chain" | "mining" | "block"
 *   | "coins" | "key" | "signature" | "arrivals" | "mempool" | "intervals" | "difficulty"
 *   | "revenue" | "balances" | "branches" | "network"} Show
 * @typedef {{name: string | null, to: number | null, amount: string | null,
 *   control: "mine" | "pay" | "confirm" | "take_back" | "leave" | "return" | null}} Goal
 * @typedef {{hint: string | null, learner: number | null, goals: number, attacks: boolean,
 *   coins: string | null, plan: Goal[], buttons: {text: string,
 *   action: {action: string, fee?: string, label?: string, double_spend?: string}}[]}} Task
 * @typedef {{text: string, choices: string[]}} Question
 * @typedef {Question & {step: number, answer: number | null}} Resolution
 * @typedef {{txid: string, from: number, to: number, amount: string}} BlockPayment
 * @typedef {{type: "caption", title: string, text: string, step: number, steps: number,
 *   waiting: boolean, focus: string | null, show?: Show, task?: Task,
 *   question?: Question, resolution?: Resolution,
 *   status?: "pending" | "differs" | "stopped" | "restarting"}} CaptionRecord
 * @typedef {{type: "class", locked: boolean, paused: boolean, attacks: boolean}} ClassRecord
 * @typedef {{type: "student", node: number, away: boolean, removed: boolean}} StudentRecord
 * @typedef {{type: "balance", node: number, confirmed: string, pending: string}} BalanceRecord
 * @typedef {{type: "task", step: number, title: string, node: number | null, met: number,
 *   goals: number}} TaskRecord
 * @typedef {{type: "inspection", kind: "original" | "amount" | "key" | "block" | "mined_block",
 *   payment: string, from: number, to: number, txid: string, transaction: string, amount: string,
 *   amount_offset: number, coins: string[], change: string | null, fee: string | null,
 *   signature: {owner: string, public_key: string, key_address: string, digest: string,
 *     signature: string, key_matches: boolean, verifies: boolean},
 *   block: {hash: string, height: number, header: string, txids: string[], index: number,
 *     target: string, meets_target: boolean, attempts: number | null, payments: BlockPayment[],
 *     following: {hash: string, height: number, header: string, payments: BlockPayment[]}[]} | null,
 *   response: {node: number, accepted: boolean, reason: string | null} | null}} InspectionRecord
 *
 * @typedef {{t: number} & (LabRecord | NodeRecord | LinkRecord | SharesRecord | ReorgRecord
 *   | PaymentRecord | CaptionRecord | SpeedRecord | CensusRecord | DiagnosisRecord
 *   | ClassRecord | StudentRecord | BalanceRecord | TaskRecord | InspectionRecord
 *   | {type: "tally", step: number, counts: number[]}
 *   | {type: "attackers", nodes: number[]}
 *   | {type: "clock"} | {type: "truncated"} | {type: "started"}
 *   | {type: "connection", a: number, b: number, connected: boolean}
 *   | {type: "guests", guests: Guest[]} | {type: "guest_block", hash: string, address: string | null}
 *   | {type: "partition", groups: number[][]}
 *   | {type: "traffic", rate: number}
 *   | {type: "hash_rate", factor: number} | {type: "difficulty", work: number}
 *   | {type: "funding", blocks: string[]}
 *   | {type: "block", hash: string, parent: string, height: number, transactions: number,
 *       size: number, payments: string[], chain_work?: number}
 *   | {type: "block_seen", hash: string, node: number, mined: boolean}
 *   | {type: "tip", node: number, hash: string, height: number}
 *   | {type: "transaction", txid: string, inputs: string[], outputs: Output[]}
 *   | {type: "mempool", txid: string, node: number, state: string}
 *   | {type: "note", level: "info" | "warning", text: string}
 * )} LogRecord
 *
 * @typedef {{balance: string, unconfirmed: string, mempool: number}} NodeResponse
 * @typedef {{transactions: number, txs: {txid: string, coinbase: boolean, outputs: Output[]}[]}}
 *   BlockResponse
 * @typedef {{outputs: Output[], nodes: {node: number, state: "confirmed" | "mempool" | "unknown" |
 *   "down",
 *   block: string | null, confirmations: number}[]}} TransactionResponse
 * @typedef {{connect_url: string | null}} StatusResponse
 * @typedef {{done: string, txid?: string}} ActionResponse
 * @typedef {{name: string, node: number | null, online: boolean, mining: boolean,
 *   may_mine: boolean, fast: boolean, away: boolean, released: boolean, blocks: number,
 *   waiting: boolean, returned: boolean, payments_sent: number, payments_received: number,
 *   balance: string, tasks: {lesson: string, title: string, done_at: number}[]}} Student
 * @typedef {{code: string | null, url: string | null, join_url: string | null, size: number,
 *   name: string, readmitting: boolean, limited_address: string | null,
 *   locked: boolean, paused: boolean, attacks: boolean, students: Student[]}} ClassStatus
 * @typedef {{lessons: {name: string, title: string, description: string, is_done?: boolean}[],
 *   current: string | null, has_home: boolean}} LessonsResponse
 */

export {};
