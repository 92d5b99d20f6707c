//! Bounds the memory that input from the network can make a decoder allocate. This is a separate test binary because the counting allocator
//! is global.

use haulout::proto::packet::{Binding, Codec, seal_plaintext};
use haulout::proto::wire::Message;
use haulout::proto::{Identity, InstanceId};
use peak_alloc::PeakAlloc;

#[path = "virtual_time/golden/samples.rs"]
mod samples;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// The allowed allocation per input byte. A record takes 100 to 200 bytes in memory and a few on the wire, and a growing list briefly needs
/// 50 % more. (Measured: 69.)
const BYTES_PER_BYTE_MAX: usize = 96;
/// The allowed allocation regardless of the input length.
const BYTES_MAX: usize = 1_024;

/// Returns the peak allocation during `work`, above the level before it.
fn peak_of(work: impl FnOnce()) -> usize {
    let before = ALLOCATOR.current_usage();
    ALLOCATOR.reset_peak_usage();
    work();
    ALLOCATOR.peak_usage() - before
}

/// Decodes consecutive messages, as a node does.
fn read(mut bytes: &[u8]) {
    while let Ok((_, rest)) = postcard::take_from_bytes::<Message>(bytes) {
        bytes = rest;
    }
}

fn packet() -> Vec<u8> {
    let from = Identity { addr: ([10, 0, 0, 1], 7946).into(), bump: 0, instance: InstanceId::new(1) };
    let mut packet = Vec::new();
    Codec::plaintext("haulout").begin(&mut packet, &[7; 100]);
    postcard::to_extend(&from, &mut packet).expect("an identity can be written");
    seal_plaintext(&mut packet, 0);
    packet
}

/// Goal: a few bytes can't make a node allocate much memory, and a packet header allocates none. Method: the peak allocation is measured
/// for every sample, also with a length of up to four billion written at each offset, with and without 6 kB of trailing bytes that could
/// form a list. Then for a packet.
#[test]
fn a_decoder_allocates_at_most_a_small_multiple_of_its_input() {
    let lengths: [&[u8]; 4] = [&[0x7f], &[0xff, 0x7f], &[0xff, 0xff, 0x7f], &[0xff, 0xff, 0xff, 0xff, 0x0f]];
    let mut greatest = 0;
    for (name, message) in samples::samples() {
        let bytes = postcard::to_vec(&message).expect("a message can be written");
        for place in 0..bytes.len() {
            for length in lengths {
                for (filler, count) in [(0, 0), (1, 6_000)] {
                    let mut forged = [&bytes[..place], length, &bytes[place + 1..]].concat();
                    forged.extend(std::iter::repeat_n(filler, count));
                    let peak = peak_of(|| read(&forged));
                    greatest = greatest.max(peak);
                    let max = BYTES_MAX + forged.len() * BYTES_PER_BYTE_MAX;
                    assert!(peak <= max, "{name}: {} bytes cost {peak}", forged.len());
                }
            }
        }
    }
    assert!(greatest > 6_000, "the allocations of the decoder are counted: {greatest}");
    let codec = Codec::plaintext("haulout");
    let packet = packet();
    assert_eq!(peak_of(|| assert!(codec.open(&packet, Binding::Datagram, &mut Vec::new()).is_ok())), 0);
}
