//! Double SHA-256 shared by the kernels that use hardware SHA instructions (`sha_ni`, `armv8`).
//!
//! Four versions of the header are interleaved to hide the latency of these instructions. The
//! message schedule is processed in groups of four words, with the first word in the lowest lane.
//!
//! A kernel defines the types `Vector` (four words) and `PerVersion` (`INTERLEAVE` vectors) and the
//! functions below. [`define_scan_batches`] generates `scan_batches` from them. Throughout, `x` and
//! `y` are the two vectors of a state in the instructions' register layout.
//!
//! | Function | Purpose |
//! |---|---|
//! | `vector`, `add` | builds a vector from four words; adds two vectors lane by lane |
//! | `packed`, `unpacked` | converts a state to and from the instructions' register layout |
//! | `next` | computes the next schedule group from the previous four, oldest first |
//! | `rounds` | runs four rounds, given their K + W sums |
//! | `top_word` | computes the final `h` from the state after 60 rounds and the next K + W sums |

/// Number of header versions hashed in an interleaved batch.
pub(super) const INTERLEAVE: usize = 4;

/// Defines `scan_batches` and its helpers with the given attributes; see the module documentation.
macro_rules! define_scan_batches {
    ($(#[$attribute:meta])*) => {
        /// Precomputed states of one batch of header versions, loaded into vectors.
        struct Start {
            /// The states after round 3, in the instructions' register layout.
            states: (PerVersion, PerVersion),
            /// The midstates, split into A B C D and E F G H.
            midstates: (PerVersion, PerVersion),
        }

        impl Start {
            $(#[$attribute])*
            fn new(versions: &[Version; INTERLEAVE]) -> Self {
                let zero = [vector([0; 4]); INTERLEAVE];
                let mut x = zero;
                let mut y = zero;
                let mut abcd = zero;
                let mut efgh = zero;
                for (i, version) in versions.iter().enumerate() {
                    (x[i], y[i]) = packed(version.after_round_3);
                    let [a, b, c, d, e, f, g, h] = version.midstate;
                    abcd[i] = vector([a, b, c, d]);
                    efgh[i] = vector([e, f, g, h]);
                }
                Self { states: (x, y), midstates: (abcd, efgh) }
            }
        }

        /// Returns the round constants K for rounds `4 * group` to `4 * group + 3`.
        $(#[$attribute])*
        #[inline]
        fn constants(group: usize) -> Vector {
            const GROUPS: &[[u32; 4]] = K.as_chunks().0;
            vector(GROUPS[group])
        }

        /// Computes the K + W sums for all rounds of the inner hash's second block.
        $(#[$attribute])*
        #[inline]
        fn inner_sums(prepared: &Prepared, nonce: u32) -> [Vector; 16] {
            let [w0, w1, w2] = prepared.tail;
            let mut words = [vector([0; 4]); 16];
            words[0] = vector([w0, w1, w2, nonce]);
            words[1] = vector([PAD, 0, 0, 0]);
            words[3] = vector([0, 0, 0, HEADER_BITS]);
            for i in 4..16 {
                words[i] = next(words[i - 4], words[i - 3], words[i - 2], words[i - 1]);
            }
            let mut sums = words;
            for (group, sum) in sums.iter_mut().enumerate() {
                *sum = add(*sum, constants(group));
            }
            sums
        }

        /// Computes the next schedule group from the previous four, overwriting the oldest (`a`).
        $(#[$attribute])*
        #[inline]
        fn extend(a: &mut PerVersion, b: &PerVersion, c: &PerVersion, d: &PerVersion) {
            for i in 0..INTERLEAVE {
                a[i] = next(a[i], b[i], c[i], d[i]);
            }
        }

        /// Adds the round constants of `group` to its schedule words.
        $(#[$attribute])*
        #[inline]
        fn sums(group: usize, words: &PerVersion) -> PerVersion {
            let mut sums = *words;
            for sum in &mut sums {
                *sum = add(*sum, constants(group));
            }
            sums
        }

        /// Runs the 16 rounds of schedule groups `GROUP - 1` to `GROUP + 2`. On entry the array
        /// holds the four groups before `GROUP`; on return it holds the next four.
        $(#[$attribute])*
        #[inline]
        fn next_rounds<const GROUP: usize>(
            x: &mut PerVersion,
            y: &mut PerVersion,
            [a, b, c, d]: &mut [PerVersion; 4],
        ) {
            rounds(x, y, &sums(GROUP - 1, d));
            extend(a, b, c, d);
            rounds(x, y, &sums(GROUP, a));
            extend(b, c, d, a);
            rounds(x, y, &sums(GROUP + 1, b));
            extend(c, d, a, b);
            rounds(x, y, &sums(GROUP + 2, c));
            extend(d, a, b, c);
        }

        /// Returns the last hash word of each header version in a batch. `inner` must be the result
        /// of `inner_sums` for the same nonce word.
        $(#[$attribute])*
        #[inline]
        fn top_words(start: &Start, nonce: u32, inner: &[Vector; 16]) -> [u32; INTERLEAVE] {
            // Inner hash, starting at round 4.
            let (mut x, mut y) = start.states;
            let (nonce_x, nonce_y) = packed([nonce, 0, 0, 0, nonce, 0, 0, 0]);
            for i in 0..INTERLEAVE {
                x[i] = add(x[i], nonce_x);
                y[i] = add(y[i], nonce_y);
            }
            for group in &inner[1..] {
                rounds(&mut x, &mut y, &[*group; INTERLEAVE]);
            }

            // Outer hash: message words 0 to 7 are the inner digest.
            let (mut a, mut b) = start.midstates;
            let c = [vector([PAD, 0, 0, 0]); INTERLEAVE];
            let d = [vector([0, 0, 0, HASH_BITS]); INTERLEAVE];
            let initial = packed(INITIAL);
            for i in 0..INTERLEAVE {
                let (abcd, efgh) = unpacked(x[i], y[i]);
                a[i] = add(a[i], abcd);
                b[i] = add(b[i], efgh);
                (x[i], y[i]) = initial;
            }
            rounds(&mut x, &mut y, &sums(0, &a));
            rounds(&mut x, &mut y, &sums(1, &b));
            rounds(&mut x, &mut y, &sums(2, &c));
            let mut words = [a, b, c, d];
            next_rounds::<4>(&mut x, &mut y, &mut words);
            next_rounds::<8>(&mut x, &mut y, &mut words);
            next_rounds::<12>(&mut x, &mut y, &mut words);

            let last_sums = sums(15, &words[3]);
            let mut tops = [0; INTERLEAVE];
            for i in 0..INTERLEAVE {
                tops[i] = top_word(x[i], y[i], last_sums[i]).wrapping_add(INITIAL[7]);
            }
            tops
        }

        /// Scans a nonce range; see [`Scan`](super::kernel::Scan).
        $(#[$attribute])*
        #[inline(never)]
        fn scan_batches(
            prepared: &Prepared,
            range: NonceRange,
            on_candidate: &mut OnCandidate<'_>,
        ) -> ScanFlow {
            let (batches, []) = prepared.versions.as_chunks() else {
                unreachable!("VERSIONS is a multiple of INTERLEAVE");
            };
            let batches = &batches[..prepared.version_count.div_ceil(INTERLEAVE)];
            let starts: Vec<_> = batches.iter().map(|versions| Start::new(versions)).collect();
            for nonce in (0..range.count).map(|offset| range.first + offset) {
                // The header stores the nonce little-endian, but SHA-256 words are big-endian.
                let word = nonce.swap_bytes();
                let inner = inner_sums(prepared, word);
                for (versions, start) in batches.iter().zip(&starts) {
                    for (version, top) in versions.iter().zip(top_words(start, word, &inner)) {
                        if top.swap_bytes() <= prepared.top {
                            on_candidate(version.number, nonce)?;
                        }
                    }
                }
            }
            ScanFlow::Continue(())
        }
    };
}

pub(super) use define_scan_batches;
