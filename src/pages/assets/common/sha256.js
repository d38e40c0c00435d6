// SHA-256, which Bitcoin applies twice to headers and transactions. Browsers offer WebCrypto only
// over HTTPS, and a class reaches the lab over plain HTTP.

/** The first 64 primes, from which FIPS 180-4 derives the constants. */
function primes() {
  /** @type {number[]} */
  const found = [];
  for (let candidate = 2; found.length < 64; candidate++) {
    if (found.every((prime) => candidate % prime !== 0)) found.push(candidate);
  }
  return found;
}

/** The first 32 bits of a number's fractional part. @param {number} value */
const fraction = (value) => ((value % 1) * 2 ** 32) | 0;

const INITIAL_STATE = Int32Array.from(primes().slice(0, 8), (prime) => fraction(Math.sqrt(prime)));
const ROUND_CONSTANTS = Int32Array.from(primes(), (prime) => fraction(Math.cbrt(prime)));

// Every call shares these buffers, because allocating them costs more than hashing a header.
const state = new Int32Array(8);
const schedule = new Int32Array(64);

/** @param {number} word @param {number} bits */
const rotate = (word, bits) => (word >>> bits) | (word << (32 - bits));

/** Mixes the block in the first 16 words of `schedule` into `state`. */
function compress() {
  for (let i = 16; i < 64; i++) {
    const early = schedule[i - 15];
    const late = schedule[i - 2];
    const s0 = rotate(early, 7) ^ rotate(early, 18) ^ (early >>> 3);
    const s1 = rotate(late, 17) ^ rotate(late, 19) ^ (late >>> 10);
    schedule[i] = (schedule[i - 16] + s0 + schedule[i - 7] + s1) | 0;
  }
  let a = state[0];
  let b = state[1];
  let c = state[2];
  let d = state[3];
  let e = state[4];
  let f = state[5];
  let g = state[6];
  let h = state[7];
  for (let i = 0; i < 64; i++) {
    const s1 = rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25);
    const s0 = rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22);
    const first = (h + s1 + ((e & f) ^ (~e & g)) + ROUND_CONSTANTS[i] + schedule[i]) | 0;
    const second = (s0 + ((a & b) ^ (a & c) ^ (b & c))) | 0;
    h = g;
    g = f;
    f = e;
    e = (d + first) | 0;
    d = c;
    c = b;
    b = a;
    a = (first + second) | 0;
  }
  state[0] += a;
  state[1] += b;
  state[2] += c;
  state[3] += d;
  state[4] += e;
  state[5] += f;
  state[6] += g;
  state[7] += h;
}

/** Leaves the SHA-256 of `bytes` in `state`. @param {Uint8Array} bytes */
function absorb(bytes) {
  state.set(INITIAL_STATE);
  // The padding is the byte 0x80, zeros, and the length in bits as 8 bytes.
  const padded = Math.ceil((bytes.length + 9) / 64) * 64;
  for (let start = 0; start < padded; start += 64) {
    schedule.fill(0, 0, 16);
    const count = Math.min(64, bytes.length - start);
    for (let i = 0; i < count; i++) schedule[i >> 2] |= bytes[start + i] << (24 - 8 * (i & 3));
    if (count >= 0 && count < 64) schedule[count >> 2] |= 0x80 << (24 - 8 * (count & 3));
    if (start + 64 === padded) {
      schedule[14] = bytes.length / 2 ** 29;
      schedule[15] = bytes.length << 3;
    }
    compress();
  }
}

function stateBytes() {
  const digest = new Uint8Array(32);
  for (let i = 0; i < 32; i++) digest[i] = state[i >> 2] >>> (24 - 8 * (i & 3));
  return digest;
}

/** @param {Uint8Array} bytes */
export function sha256(bytes) {
  absorb(bytes);
  return stateBytes();
}

/**
 * The SHA-256 of the SHA-256 of `bytes`.
 * @param {Uint8Array} bytes
 * @returns {Uint8Array}
 */
export function sha256d(bytes) {
  absorb(bytes);
  schedule.set(state);
  schedule.fill(0, 8, 16);
  schedule[8] = 0x80 << 24;
  schedule[15] = 256;
  state.set(INITIAL_STATE);
  compress();
  return stateBytes();
}

/** @param {Uint8Array} bytes */
export function toHex(bytes) {
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/**
 * @param {string} hex
 * @returns {Uint8Array}
 */
export function fromHex(hex) {
  return Uint8Array.from(hex.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

/** A hash as Bitcoin displays it, with the last byte first. @param {Uint8Array} bytes */
export function displayHash(bytes) {
  return toHex(bytes.slice().reverse());
}
