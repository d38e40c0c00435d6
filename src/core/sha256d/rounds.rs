//! Double SHA-256 shared by the kernels without hardware SHA instructions (`portable`, `avx2`,
//! `avx512`).
//!
//! A kernel defines a type `V` of `LANES` words and these functions on it: `add`, `big0`, `big1`,
//! `small0`, `small1`, `ch`, `maj`, `splat`, `swap_bytes`, `lane_indices` and `at_most` (a
//! comparison that returns a bitmask, with lane 0 in the lowest bit). [`define_scan_batches`]
//! generates `scan_batches`, which hashes one nonce per lane.
//!
//! The inner hash's message schedule is computed once for all header versions. Two kinds of work
//! are skipped:
//!
//! - Work that is independent of the nonce: rounds 0 to 3 of the inner hash, round 0 of the outer
//!   hash, and the outer hash's additions of padding words.
//! - Work that does not affect the top word of the hash. That word is `e` after outer round 60 plus
//!   a constant, and no `a` computed from round 57 on contributes to it.
//!
//! The state and the schedule are arrays with constant indices, so the compiler keeps them in
//! registers. Each run of eight rounds is a separate function, because fully unrolled code would
//! overflow the CPU's instruction cache, which costs more than the calls.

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
        /// The round constants, in groups of eight.
        const EIGHTS: &[[u32; 8]] = K.as_chunks().0;

        /// Runs round `I`; `kw` is the round constant plus the schedule word. The state is not
        /// shifted. Instead the indices rotate: `a` is at index −`I` mod 8.
        $(#[$attribute])*
        #[inline]
        fn round<const I: usize>(s: &mut [V; 8], kw: V) {
            let at = |name: usize| (64 + name - I) % 8;
            let (a, b, c, d) = (at(0), at(1), at(2), at(3));
            let (e, f, g, h) = (at(4), at(5), at(6), at(7));
            let t = add(add(add(s[h], kw), ch(s[e], s[f], s[g])), big1(s[e]));
            s[d] = add(s[d], t);
            s[h] = add(add(t, maj(s[a], s[b], s[c])), big0(s[a]));
        }

        /// Runs only the half of round `I` that computes the new `e`.
        $(#[$attribute])*
        #[inline]
        fn round_of_e<const I: usize>(s: &mut [V; 8], kw: V) {
            let at = |name: usize| (64 + name - I) % 8;
            let (d, e, f, g, h) = (at(3), at(4), at(5), at(6), at(7));
            s[d] = add(s[d], add(add(add(s[h], kw), ch(s[e], s[f], s[g])), big1(s[e])));
        }

        /// Computes a new schedule word into `a[I]`, overwriting the word 16 positions before it.
        /// `a` followed by `b` is a ring buffer of the last 16 words (FIPS 180-4, 6.2.2, step 1).
        $(#[$attribute])*
        #[inline]
        fn extend<const I: usize>(a: &mut [V; 8], b: &[V; 8]) {
            let word = |i: usize| if i % 16 < 8 { a[i % 8] } else { b[i % 8] };
            let old = add(word(I), small0(word(I + 1)));
            a[I] = add(old, add(word(I + 9), small1(word(I + 14))));
        }

        /// Runs eight rounds with precomputed K + W sums.
        $(#[$attribute])*
        #[inline(never)]
        fn summed_rounds(s: &mut [V; 8], kw: &[V; 8]) {
            eight_times!(I: round::<I>(s, kw[I]));
        }

        /// Runs eight rounds with round constants `k` and schedule words `w`.
        $(#[$attribute])*
        #[inline(never)]
        fn rounds(s: &mut [V; 8], w: &[V; 8], k: &[u32; 8]) {
            eight_times!(I: round::<I>(s, add(w[I], splat(k[I]))));
        }

        /// Runs eight rounds with round constants `k`, extending the schedule in `a` and `b` on the
        /// way. The new words overwrite `a`.
        $(#[$attribute])*
        #[inline(never)]
        fn next_rounds(s: &mut [V; 8], a: &mut [V; 8], b: &[V; 8], k: &[u32; 8]) {
            eight_times!(I: {
                extend::<I>(a, b);
                round::<I>(s, add(a[I], splat(k[I])));
            });
        }

        $(#[$attribute])*
        #[inline]
        fn splat_each([a, b, c, d, e, f, g, h]: [u32; 8]) -> [V; 8] {
            [splat(a), splat(b), splat(c), splat(d), splat(e), splat(f), splat(g), splat(h)]
        }

        /// Computes the K + W sums for all rounds of the inner hash's second block, in groups of
        /// eight.
        $(#[$attribute])*
        #[inline]
        fn inner_sums(prepared: &Prepared, nonce: V) -> [[V; 8]; 8] {
            let [w0, w1, w2] = prepared.tail;
            let mut a = splat_each([w0, w1, w2, 0, PAD, 0, 0, 0]);
            a[3] = nonce;
            let mut b = splat_each([0, 0, 0, 0, 0, 0, 0, HEADER_BITS]);
            let mut sums = [a; 8];
            for (i, sums) in sums.iter_mut().enumerate() {
                if i >= 2 {
                    eight_times!(I: extend::<I>(&mut a, &b));
                }
                eight_times!(I: sums[I] = add(a[I], splat(EIGHTS[i][I])));
                (a, b) = (b, a);
            }
            sums
        }

        /// Returns the last hash word of one header version for each nonce word in `nonce`. `inner`
        /// must be the result of `inner_sums` for the same nonces.
        $(#[$attribute])*
        #[inline]
        fn top_words(version: &Version, nonce: V, inner: &[[V; 8]; 8]) -> V {
            // Inner hash, starting at round 4, where `a` is at index 4.
            let [a, b, c, d, e, f, g, h] = splat_each(version.after_round_3);
            let mut s = [add(e, nonce), f, g, h, add(a, nonce), b, c, d];
            let (first, others) = inner.split_first().expect("the array has eight groups");
            round::<4>(&mut s, first[4]);
            round::<5>(&mut s, first[5]);
            round::<6>(&mut s, first[6]);
            round::<7>(&mut s, first[7]);
            for kw in others {
                summed_rounds(&mut s, kw);
            }

            // Outer hash, starting at round 1. Message words 0 to 7 are the inner digest, 8 and 15
            // are padding, and 9 to 14 are zero.
            eight_times!(I: s[I] = add(s[I], splat(version.midstate[I])));
            let [w0, w1, w2, w3, w4, w5, w6, w7] = s;
            const FIRST: [u32; 8] = scalar::round(INITIAL, K[0]);
            let [a, b, c, d, e, f, g, h] = FIRST;
            let (a, e) = (add(splat(a), w0), add(splat(e), w0));
            // At round 1, `a` is at index 7.
            let mut s = [splat(b), splat(c), splat(d), e, splat(f), splat(g), splat(h), a];
            round::<1>(&mut s, add(w1, splat(K[1])));
            round::<2>(&mut s, add(w2, splat(K[2])));
            round::<3>(&mut s, add(w3, splat(K[3])));
            round::<4>(&mut s, add(w4, splat(K[4])));
            round::<5>(&mut s, add(w5, splat(K[5])));
            round::<6>(&mut s, add(w6, splat(K[6])));
            round::<7>(&mut s, add(w7, splat(K[7])));
            summed_rounds(&mut s, &splat_each(scalar::constants(8, [PAD, 0, 0, 0, 0, 0, 0, HASH_BITS])));
            let w16 = add(w0, small0(w1));
            let w17 = add(add(w1, small0(w2)), splat(scalar::small1(HASH_BITS)));
            let w18 = add(add(w2, small0(w3)), small1(w16));
            let w19 = add(add(w3, small0(w4)), small1(w17));
            let w20 = add(add(w4, small0(w5)), small1(w18));
            let w21 = add(add(w5, small0(w6)), small1(w19));
            let w22 = add(add(w6, small0(w7)), add(small1(w20), splat(HASH_BITS)));
            let w23 = add(add(w7, w16), add(small1(w21), splat(scalar::small0(PAD))));
            let mut u = [w16, w17, w18, w19, w20, w21, w22, w23];
            rounds(&mut s, &u, &EIGHTS[2]);
            let w24 = add(add(small1(w22), w17), splat(PAD));
            let w25 = add(small1(w23), w18);
            let w26 = add(small1(w24), w19);
            let w27 = add(small1(w25), w20);
            let w28 = add(small1(w26), w21);
            let w29 = add(small1(w27), w22);
            let w30 = add(add(small1(w28), w23), splat(scalar::small0(HASH_BITS)));
            let w31 = add(add(small1(w29), w24), add(small0(w16), splat(HASH_BITS)));
            let mut v = [w24, w25, w26, w27, w28, w29, w30, w31];
            rounds(&mut s, &v, &EIGHTS[3]);
            next_rounds(&mut s, &mut u, &v, &EIGHTS[4]);
            next_rounds(&mut s, &mut v, &u, &EIGHTS[5]);
            next_rounds(&mut s, &mut u, &v, &EIGHTS[6]);
            extend::<0>(&mut v, &u);
            round::<56>(&mut s, add(v[0], splat(K[56])));
            extend::<1>(&mut v, &u);
            round_of_e::<57>(&mut s, add(v[1], splat(K[57])));
            extend::<2>(&mut v, &u);
            round_of_e::<58>(&mut s, add(v[2], splat(K[58])));
            extend::<3>(&mut v, &u);
            round_of_e::<59>(&mut s, add(v[3], splat(K[59])));
            extend::<4>(&mut v, &u);
            round_of_e::<60>(&mut s, add(v[4], splat(K[60])));
            // Round 60 stores its new `e` at the index of its `d`; that value is the final `h`
            // (round 63).
            add(s[(64 + 3 - 60) % 8], splat(INITIAL[7]))
        }

        /// Scans a nonce range; see [`Scan`](super::kernel::Scan).
        $(#[$attribute])*
        #[inline(never)]
        fn scan_batches(prepared: &Prepared, range: NonceRange, on_candidate: &mut OnCandidate<'_>) -> ScanFlow {
            let top = splat(prepared.top);
            for batch in 0..range.count.div_ceil(LANES) {
                let first = range.first.wrapping_add(batch * LANES);
                // The header stores the nonce little-endian, but SHA-256 words are big-endian.
                let nonces = swap_bytes(add(splat(first), lane_indices()));
                let inner = inner_sums(prepared, nonces);
                for version in &prepared.versions[..prepared.wanted] {
                    let mut passed = at_most(swap_bytes(top_words(version, nonces, &inner)), top);
                    while passed != 0 {
                        on_candidate(version.number, first.wrapping_add(passed.trailing_zeros()))?;
                        passed &= passed - 1;
                    }
                }
            }
            ScanFlow::Continue(())
        }
    };
}

pub(super) use {define_scan_batches, eight_times};
