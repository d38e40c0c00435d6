// The part of the address after `#`, which names a built-in scenario or contains one. Anybody can have
// written it.

import { tr } from "../common/language.js";

/** Only a built-in scenario has a name. @typedef {{name?: string, text: string}} Scenario */

/** Maximum size of a scenario: ten times that of the longest lesson. */
const MAX_KB = 64;
/** Compressed bytes are read in pieces of this size, because each can grow a thousandfold. */
const PIECE = 256;

const tooLarge = () =>
  new RangeError(tr("The scenario is larger than {size} KB, which is the limit.", { size: MAX_KB }));

/** @param {string} code */
async function inflate(code) {
  if (code.length > 2 * 1024 * MAX_KB) throw tooLarge();
  const binary = atob(code.replaceAll("-", "+").replaceAll("_", "/"));
  let bytes = Uint8Array.from(binary, (character) => character.charCodeAt(0));
  const pieces = new ReadableStream({
    pull(controller) {
      controller.enqueue(bytes.slice(0, PIECE));
      bytes = bytes.subarray(PIECE);
      if (!bytes.length) controller.close();
    },
  });
  const reader = pieces.pipeThrough(new DecompressionStream("deflate")).getReader();
  let text = new Blob([]);
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    text = new Blob([text, chunk.value]);
    if (text.size > 1024 * MAX_KB) throw tooLarge();
  }
  return text.text();
}

/**
 * Returns the scenario of an address, or null for the front page. Throws if the address is invalid.
 * @param {string} hash
 * @param {(name: string) => string | undefined} builtIn
 * @returns {Promise<Scenario | null>}
 */
export async function readAddress(hash, builtIn) {
  const parameters = new URLSearchParams(hash.slice(1));
  const code = parameters.get("text");
  if (code === null) {
    const name = parameters.get("scenario");
    if (name === null) return null;
    const text = builtIn(name);
    if (!text) throw new Error(tr("There is no scenario “{name}”.", { name: name.slice(0, 40) }));
    return { name, text };
  }
  try {
    return { text: await inflate(code) };
  } catch (error) {
    if (error instanceof RangeError) throw error;
    throw new Error(tr("The link is incomplete or damaged. Copy all of it."));
  }
}

/** @param {Scenario} scenario */
export async function addressOf({ name, text }) {
  if (name) return `#scenario=${name}`;
  const plain = new Blob([text]);
  if (plain.size > 1024 * MAX_KB) throw tooLarge();
  const packed = new Response(plain.stream().pipeThrough(new CompressionStream("deflate")));
  const bytes = new Uint8Array(await packed.arrayBuffer());
  const code = btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
  return `#text=${code.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "")}`;
}
