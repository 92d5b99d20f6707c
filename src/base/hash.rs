//! The integer mixing function used for placement, indexing and checksums of replicated state.

/// Applies the finaliser of MurmurHash3, a bijection in which each input bit affects every output bit.
///
/// Cheaper functions (one multiplication, or the avalanche step of XXH3 alone) spread sequential inputs unevenly.
pub(crate) const fn fmix64(mut word: u64) -> u64 {
    word ^= word >> 33;
    word = word.wrapping_mul(0xff51_afd7_ed55_8ccd);
    word ^= word >> 33;
    word = word.wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    word ^ (word >> 33)
}
