// Checks that the pictures support each right answer and each task. `make test-site` runs this.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Learner, simulator } from "./learner.mjs";

const SEEDS = 100;
const REQUIRED = 95;
/** A claim must hold when its caption appears, and still after the time that it takes to read it. */
const READING_SECONDS = 5;

const shows = (pattern) => (learner) => pattern.test(learner.sees()[0]);
const numbers = (learner, selector) => learner.sees(selector).map(Number.parseFloat);
const interval = (low, high) => (learner) => {
  const [seconds] = numbers(learner, "strong");
  return low < seconds && seconds < high;
};
const feesOf = (text) => text.match(/0\.0+[1-9]/g).map(Number);
const highestFeesGoFirst = (learner) =>
  Math.min(...feesOf(learner.sees(".lp-block")[0])) > Math.max(...feesOf(learner.sees("section")[0]));

/** The height at which each lane ends, and who follows it. */
function lanes(learner) {
  let [rest] = learner.sees(".lp-branches");
  return learner.sees(".lp-followers").map((who) => {
    const end = rest.indexOf(who);
    const height = Number(rest.slice(0, end).match(/\d+/g).at(-1));
    rest = rest.slice(end + who.length);
    return { who, height };
  });
}

function longerBranchHasWon(learner) {
  const all = lanes(learner);
  const [lost, won] = ["Left behind", "alicebobcaroldave"].map((name) =>
    all.find(({ who }) => who === name),
  );
  return won?.height > lost?.height;
}

function editChangesMostDigits(learner) {
  const [before, after] = ["10", "11"].map((amount) => {
    learner.type(amount);
    return learner.sees("code")[0];
  });
  return [...before].filter((digit, i) => digit !== after[i]).length > 5;
}

/** By lesson, and by the step that reveals it: the right answer, and what its picture must show. */
const ANSWERS = {
  hashing: {
    5: ["It changes completely", editChangesMostDigits],
    9: ["It rejects the block", shows(/Hash(?!0000).*alice’s node rejects the block/)],
    10: [
      "No, it keeps the old chain",
      (learner) =>
        shows(/Hash0000.*keeps its chain/)(learner) && learner.sees("g").join() === "2,3,4,5,3",
    ],
  },
  signatures: {
    2: ["They return as a new output", shows(/50 coinsNew outputs.*10 coinsChange for alice39\.99/)],
    3: ["A secret that only Alice has", shows(/Private key•+It stays in the wallet/)],
    4: ["She sends a proof made with her private key", shows(/signature fits.*is valid/)],
    5: ["It rejects the payment", shows(/40 coins.*does not fit.*rejects the payment/)],
    6: ["It rejects the payment", shows(/Forged.*not the owner’s key.*rejects the payment/)],
    7: ["10", shows(/alice40−10bob10\+10/)],
  },
  fees: {
    3: [
      "Lamp, shoes and cake",
      (learner) => highestFeesGoFirst(learner) && shows(/3 paymentsshoes.*lamp.*cake/)(learner),
    ],
    4: ["Signing it again with a higher fee", shows(/Fee1ticket-again.*ticketreplaced/)],
    5: ["Once", shows(/^(?!.*ticket.*ticket).*paymentsticket-again/)],
  },
  difficulty: {
    3: ["Blocks come faster", interval(0, 1)],
    4: ["One second", interval(0.75, 1.5)],
    5: ["Blocks come more slowly", interval(1, Infinity)],
    6: ["Each node computes it", (learner) => numbers(learner, "strong")[1] < 1.5],
  },
  partition: {
    2: ["Both go on mining", shows(/\d(alice|bob)alicebob.*\d(carol|dave)caroldave/)],
    3: ["The one with more work wins", longerBranchHasWon],
  },
  "double-spend": {
    5: ["Yes", shows(/buyerfriendpurchasenot seenrivalwaiting/)],
    6: ["2", (learner) => lanes(learner)[1].height === lanes(learner)[0].height + 1],
    7: ["Switch to it", shows(/shopminerbuyerfriendpurchasegonerival2 confirmations/)],
  },
  eclipse: {
    2: ["Yes, however slowly it grows", shows(/victimattackerbait3 confirmations/)],
    3: ["Yes", shows(/bait3 confirmations.*rival5 confirmations/)],
    4: ["One", shows(/victimattackeralicebobcarolbaitgone/)],
  },
  selfish: {
    2: ["It becomes stale", shows(/1aliceLeft behind/)],
    3: ["The selfish miner", shows(/3selfishLeft behind/)],
    6: ["More than 45%", (learner) => learner.sees()[0].match(/45%revenue(\d+)/)[1] > 45],
  },
};

/** Each does a task as its caption and its hint say, and returns whether the pictures agreed. */
const TASKS = {
  hashing(learner) {
    const [{ blocks }] = learner.press(0);
    return shows(new RegExp(`learner50\\+50.*0000${blocks[0].slice(4, 10)}`))(learner);
  },
  signatures(learner) {
    const [{ txid }] = learner.press(0, 1);
    learner.act({ action: "inspect", payment: txid });
    return shows(/Change for learner47\.99.*learner pays bob2 coins.*is valid/)(learner);
  },
  fees(learner) {
    learner.press(0, 1, 2);
    return highestFeesGoFirst(learner);
  },
  difficulty(learner) {
    const [high, low] = [4, 0.25].map((factor, goal) => {
      learner.act({ action: "hash_rate", factor });
      learner.until("task", ({ met }) => met > goal);
      return numbers(learner, "strong")[1];
    });
    return high >= 3 && low <= 1.5;
  },
  partition(learner) {
    learner.press(0, 1);
    learner.wait(READING_SECONDS);
    learner.press(2);
    learner.wait(READING_SECONDS);
    return longerBranchHasWon(learner);
  },
  "double-spend"(learner) {
    const [paid, undone] = [0, 1].map((button) => learner.press(button) && learner.sees("li")[0]);
    learner.press(2);
    return paid === "shop01 waiting" && undone === "shop0" && shows(/shop0miner.*friend10$/)(learner);
  },
  eclipse(learner) {
    learner.press(0, 1, 2);
    const wasPaid = shows(/victimattackerbait1 confirmation/)(learner);
    learner.press(3, 4, 4, 5);
    return wasPaid && shows(/baitgonerival2 confirmations/)(learner);
  },
  selfish(learner) {
    learner.press(0);
    learner.wait(READING_SECONDS);
    return shows(/learner(1 kept, 0|0 kept, 1) stale/)(learner);
  },
};

/** Yields each claim of a lesson, and whether it holds. The seed also sets the learner's pace. */
function* play(name, seed) {
  const learner = new Learner(name, seed);
  for (let step = 1, steps = 1; step <= steps; step++) {
    if (step > 1) learner.act({ action: "next" });
    learner.until("caption", (caption) => caption.step === step && !caption.status);
    const caption = learner.records.findLast(({ type }) => type === "caption");
    const { resolution } = caption;
    const [answer, holds] = ANSWERS[name][step] ?? [];
    assert.equal(resolution?.choices[resolution.answer - 1], answer);
    const looks = [0.2, READING_SECONDS].map((seconds) => {
      learner.wait(seconds);
      return holds?.(learner);
    });
    if (holds) yield [`step ${step}`, looks.every(Boolean)];
    learner.wait((seed % 4) * READING_SECONDS);
    steps = caption.steps;
  }
  yield ["task", TASKS[name](learner) && learner.isDone];
  learner.run.free();
}

for (const { name } of JSON.parse(simulator.lessons()))
  test(`pictures of ${name} support its claims`, (context) => {
    const counts = {};
    for (let seed = 1; seed <= SEEDS; seed++)
      for (const [claim, holds] of play(name, seed)) counts[claim] = (counts[claim] ?? 0) + holds;
    context.diagnostic(JSON.stringify(counts));
    assert.ok(Math.min(...Object.values(counts)) >= REQUIRED, JSON.stringify(counts));
  });
