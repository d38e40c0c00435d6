// A step's question with the class's tally, and the resolution of the question before it.

import { h } from "../common/dom.js";
import { tr, trCount } from "../common/language.js";

/**
 * @typedef {import("../model/view.js").View} View
 * @typedef {import("../model/records.js").CaptionRecord} Caption
 */

/** The characters in a line of the card, and the lines above which it takes space from the picture. */
const [LINE_LENGTH, MAX_LINES] = [22, 11];

/** @param {number[]} counts */
const sum = (counts) => counts.reduce((total, count) => total + count, 0);

/** Without a class, the viewer picks a choice. @param {View} view @param {Caption} caption */
export function questionCard(view, { question, step, steps, waiting }) {
  if (!question) return null;
  const isClass = view.model.class.latest !== undefined;
  const isOpen = view.isSaved
    ? !isClass && !view.model.choices.size
    : view.t === Infinity && (waiting || step === steps);
  // A live tally invites copying. The last step never closes, and can only ask for an opinion.
  const latest = view.model.caption.latest;
  const hidesTally = latest?.step === step && latest.waiting;
  const counts = view.model.tallies.get(step)?.at(view.t) ?? [];
  const total = sum(counts);
  const choices = question.choices.map((text, i) => {
    const count = counts[i] ?? 0;
    const style = { "--fill": `${(100 * count) / (total || 1)}%` };
    if (isClass && hidesTally) return h("p.choice", { key: i }, h("span", null, tr(text)));
    if (isClass) return h("p.choice", { style }, h("span", null, tr(text)), h("b", null, count));
    const onclick = () => {
      if (isOpen) view.choices.set(step, i + 1);
      view.page.redraw();
    };
    const isChosen = view.choices.get(step) === i + 1;
    return h(
      "button.button.choice",
      { "aria-pressed": String(isChosen), "aria-disabled": String(!isOpen), onclick },
      tr(text),
    );
  });
  const texts = [question.text, ...question.choices];
  const lines = sum(texts.map((text) => Math.ceil(tr(text).length / LINE_LENGTH)));
  const advice = isClass ? tr("Answer on your phone.") : tr("Choose an answer.");
  return [
    h("h3", { "data-long": lines > MAX_LINES }, tr(question.text)),
    choices,
    h(
      "footer.muted",
      null,
      h("span", null, isOpen ? advice : tr("That question is closed.")),
      isClass && h("span", null, trCount("{count} answers", "{count} answer", total)),
    ),
  ];
}

/** @param {View} view @param {Caption} caption */
export function resolutionLine(view, { resolution }) {
  if (!resolution) return null;
  const { step, text, choices, answer } = resolution;
  const counts = view.model.tallies.get(step)?.latest ?? [];
  const [total, chosen] = [sum(counts), view.choices.get(step)];
  if (!answer && !total && !chosen) return null;
  /** @param {number} number */
  const quote = (number) => ({ choice: tr(choices[number - 1]) });
  const parts = [];
  if (answer && answer === chosen) parts.push(tr("You were right: {choice}", quote(answer)));
  else if (answer) parts.push(tr("Answer: {choice}", quote(answer)));
  if (chosen && chosen !== answer) parts.push(tr("You chose: {choice}", quote(chosen)));
  if (total && answer)
    parts.push(tr("Right answers: {count} of {total}", { count: counts[answer - 1], total }));
  else if (total) {
    const count = Math.max(...counts);
    const choice = choices.flatMap((text, i) => (counts[i] === count ? tr(text) : [])).join(" / ");
    parts.push(tr("Most chosen: {choice} ({count} of {total})", { choice, count, total }));
  }
  return h(
    "div.resolution",
    { "data-right": answer && String(answer === (chosen ?? answer)) },
    h("small", null, tr(text)),
    parts.map((part, i) => h(i ? "span" : "strong", null, part)),
  );
}
