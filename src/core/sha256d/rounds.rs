//! Double SHA-256 shared by the kernels without hardware SHA instructions (`portable`, `avx2`,
//! `avx512`).
//!
//! A *kernel* is the miner's nonce scan for one instruction set. The *inner* hash is the SHA-256 of
//! the block header, and the *outer* hash is the SHA-256 of that digest. As in FIPS 180-4, `a` to
//! `h` are the working variables, K the round constants and W the message schedule.
//!
//! A kernel defines a type `V` of `LANES` words and these functions on it: `add`, `big0`, `big1`,
//! `small0`, `small1`, `ch`, `maj`, `splat`, `swap_bytes`, `lane_indices` and `at_most` (a
//! comparison that returns a bitmask, with lane 0 in the lowest bit). [`define_scan_batches`]
//! generates `scan_batches`, which hashes one nonce per lane.
//!
//! The inner hash's message schedule is computed once for all header versions. Two kinds of work
//! are skipped:
//!
//! - Work that is independent of the nonce: rounds 0 to 3 of the inner hash, and the terms of the
//!   outer hash's schedule that come from padding words.
//! - Work that does not affect the top word of the hash. That word is `e` after outer round 60 plus
//!   a constant, and no `a` computed from round 57 on contributes to it.
//!
//! The state is an array with constant indices, so the compiler keeps it in registers, while the
//! schedule stays in memory. Most rounds run in loops of eight, because unrolled code would
//! overflow the CPU's instruction cache. That costs more than the few constants that unrolling
//! would fold. The loops contain no calls, which would pass the state through memory.

/// Unrolls `$code` eight times, with `$i` bound to the constants 0 to 7.
macro_rules! eight_times {
    ($i:ident: $code:expr) => {
        eight_times!(@ $i $code; 0 1 2 3 4 5 6 7)
    };
    (@ $i:ident $code:expr; $($value:literal)*) => {
        $({
            const $i: usize = $value;
            $code;
        })*
    };
}

/// Defines `scan_batches` and its helpers with the given attributes; see the module documentation.
macro_rules! define_scan_batches {
    ($(#[$attribute:meta])*) => {
        /// One word for each round, in groups of eight.
        type Schedule = [[V; 8]; 8];

        /// The round constants, in groups of eight.
        const K_GROUPS: &[[u32; 8]] = K.as_chunks().0;

        /// Runs round `I`; `kw` is the round constant plus the schedule word. The state is not
        /// shifted. Instead the indices rotate: `a` is at index −`I` mod 8.
        $(#[$attribute])*
        #[inline]
        fn round<const I: usize>(s: &mut [V; 8], kw: V) {
            let index_of = |variable: usize| (64 + variable - I) % 8;
            let a = index_of(0);
            let b = index_of(1);
            let c = index_of(2);
            let d = index_of(3);
            let e = index_of(4);
            let f = index_of(5);
            let g = index_of(6);
            let h = index_of(7);
            let t = add(add(add(s[h], kw), ch(s[e], s[f], s[g])), big1(s[e]));
            s[d] = add(s[d], t);
            s[h] = add(add(t, maj(s[a], s[b], s[c])), big0(s[a]));
        }

        /// Runs only the half of round `I` that computes the new `e`.
        $(#[$attribute])*
        #[inline]
        fn round_of_e<const I: usize>(s: &mut [V; 8], kw: V) {
            let index_of = |variable: usize| (64 + variable - I) % 8;
            let d = index_of(3);
            let e = index_of(4);
            let f = index_of(5);
            let g = index_of(6);
            let h = index_of(7);
            s[d] = add(s[d], add(add(add(s[h], kw), ch(s[e], s[f], s[g])), big1(s[e])));
        }

        /// Computes word `I` of `group` from the 16 words before it, stores it and returns it (FIPS
        /// 180-4, 6.2.2, step 1).
        $(#[$attribute])*
        #[inline]
        fn extend<const I: usize>(w: &mut Schedule, group: usize) -> V {
            let word = |i: usize| w[group - 2 + i / 8][i % 8];
            let old = add(word(I), small0(word(I + 1)));
            w[group][I] = add(old, add(word(I + 9), small1(word(I + 14))));
            w[group][I]
        }

        $(#[$attribute])*
        #[inline]
        fn splat_each([a, b, c, d, e, f, g, h]: [u32; 8]) -> [V; 8] {
            [splat(a), splat(b), splat(c), splat(d), splat(e), splat(f), splat(g), splat(h)]
        }

        /// Computes the K + W sums for all rounds of the inner hash's second block into `w`.
        $(#[$attribute])*
        #[inline]
        fn inner_sums(prepared: &Prepared, nonce: V, w: &mut Schedule) {
            let [w0, w1, w2] = prepared.tail;
            w[0] = splat_each([w0, w1, w2, 0, PAD, 0, 0, 0]);
            w[0][3] = nonce;
            w[1] = splat_each([0, 0, 0, 0, 0, 0, 0, HEADER_BITS]);
            for group in 2..8 {
                eight_times!(I: extend::<I>(w, group));
            }
            for (w, k) in w.iter_mut().zip(K_GROUPS) {
                eight_times!(I: w[I] = add(w[I], splat(k[I])));
            }
        }

        /// Returns the last hash word of one header version for each nonce word in `nonce`. `inner`
        /// must be the result of `inner_sums` for the same nonces. `w` is the outer hash's
        /// schedule: group 1 must hold the padding, and the other groups are overwritten.
        $(#[$attribute])*
        #[inline]
        fn top_words(version: &Version, nonce: V, inner: &Schedule, w: &mut Schedule) -> V {
            // Inner hash, starting at round 4, where `a` is at index 4.
            let [a, b, c, d, e, f, g, h] = splat_each(version.after_round_3);
            let mut s = [add(e, nonce), f, g, h, add(a, nonce), b, c, d];
            let (first, others) = inner.split_first().expect("the array has eight groups");
            round::<4>(&mut s, first[4]);
            round::<5>(&mut s, first[5]);
            round::<6>(&mut s, first[6]);
            round::<7>(&mut s, first[7]);
            for kw in others {
                eight_times!(I: round::<I>(&mut s, kw[I]));
            }

            // Outer hash. Message words 0 to 7 are the inner digest, 8 and 15 are padding, and 9 to
            // 14 are zero.
            eight_times!(I: s[I] = add(s[I], splat(version.midstate[I])));
            let [w0, w1, w2, w3, w4, w5, w6, w7] = s;
            w[0] = s;
            let w16 = add(w0, small0(w1));
            let w17 = add(add(w1, small0(w2)), splat(scalar::small1(HASH_BITS)));
            let w18 = add(add(w2, small0(w3)), small1(w16));
            let w19 = add(add(w3, small0(w4)), small1(w17));
            let w20 = add(add(w4, small0(w5)), small1(w18));
            let w21 = add(add(w5, small0(w6)), small1(w19));
            let w22 = add(add(w6, small0(w7)), add(small1(w20), splat(HASH_BITS)));
            let w23 = add(add(w7, w16), add(small1(w21), splat(scalar::small0(PAD))));
            w[2] = [w16, w17, w18, w19, w20, w21, w22, w23];
            let w24 = add(add(small1(w22), w17), splat(PAD));
            let w25 = add(small1(w23), w18);
            let w26 = add(small1(w24), w19);
            let w27 = add(small1(w25), w20);
            let w28 = add(small1(w26), w21);
            let w29 = add(small1(w27), w22);
            let w30 = add(add(small1(w28), w23), splat(scalar::small0(HASH_BITS)));
            let w31 = add(add(small1(w29), w24), add(small0(w16), splat(HASH_BITS)));
            w[3] = [w24, w25, w26, w27, w28, w29, w30, w31];

            let mut s = splat_each(INITIAL);
            for group in 0..4 {
                eight_times!(I: round::<I>(&mut s, add(w[group][I], splat(K_GROUPS[group][I]))));
            }
            for group in 4..7 {
                eight_times!(I: {
                    let kw = add(extend::<I>(w, group), splat(K_GROUPS[group][I]));
                    round::<I>(&mut s, kw);
                });
            }
            round::<56>(&mut s, add(extend::<0>(w, 7), splat(K[56])));
            round_of_e::<57>(&mut s, add(extend::<1>(w, 7), splat(K[57])));
            round_of_e::<58>(&mut s, add(extend::<2>(w, 7), splat(K[58])));
            round_of_e::<59>(&mut s, add(extend::<3>(w, 7), splat(K[59])));
            round_of_e::<60>(&mut s, add(extend::<4>(w, 7), splat(K[60])));
            // Round 60 stores its new `e` at the index of its `d`; that value is the final `h`
            // (round 63).
            add(s[(64 + 3 - 60) % 8], splat(INITIAL[7]))
        }

        /// Scans a nonce range; see [`Scan`](super::kernel::Scan).
        $(#[$attribute])*
        #[inline(never)]
        fn scan_batches(
            prepared: &Prepared,
            range: NonceRange,
            on_candidate: &mut OnCandidate<'_>,
        ) -> ScanFlow {
            let top = splat(prepared.top);
            let mut inner = [[splat(0); 8]; 8];
            let mut outer = inner;
            outer[1] = splat_each([PAD, 0, 0, 0, 0, 0, 0, HASH_BITS]);
            for batch in 0..range.count.div_ceil(LANES) {
                let first = range.first.wrapping_add(batch * LANES);
                // The header stores the nonce little-endian, but SHA-256 words are big-endian.
                let nonces = swap_bytes(add(splat(first), lane_indices()));
                inner_sums(prepared, nonces, &mut inner);
                for version in &prepared.versions[..prepared.version_count] {
                    let hash_tops = swap_bytes(top_words(version, nonces, &inner, &mut outer));
                    let mut candidate_lanes = at_most(hash_tops, top);
                    while candidate_lanes != 0 {
                        let nonce = first.wrapping_add(candidate_lanes.trailing_zeros());
                        on_candidate(version.number, nonce)?;
                        // Clear the lowest set bit.
                        candidate_lanes &= candidate_lanes - 1;
                    }
                }
            }
            ScanFlow::Continue(())
        }
    };
}

pub(super) use {define_scan_batches, eight_times};
