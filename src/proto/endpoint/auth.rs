//! Authentication of incoming packets: replay protection, proof that the sender is alive, source checks, and the report of rejected input.

use std::net::SocketAddr;
use std::time::Duration;

use super::refused_hosts::RefusedHosts;
use crate::base::log_throttle::LogThrottle;
use crate::config::key::{KEYS_MAX, Key};
use crate::error::SetKeyringError;
use crate::logging::line;
use crate::proto::Rule;
use crate::proto::context::{Context, NOTICES_MAX};
use crate::proto::membership::Membership;
use crate::proto::packet::{Packet, Refused, Stamp};
use crate::proto::transport::source_limits::SourceLimits;
use crate::proto::wire::Message;
use crate::status::{Event, RefusalReason};

mod senders;

use senders::Senders;
pub(crate) use senders::{CHALLENGES_MAX, Trust};

/// How often refused input is reported for each reason.
const REFUSAL_INTERVAL: Duration = Duration::from_mins(1);

/// Decides which packets this node accepts.
#[derive(Debug)]
pub(crate) struct Auth {
    pub(crate) senders: Senders,
    pub(crate) refused_hosts: RefusedHosts,
    sources: SourceLimits,
    refusals: LogThrottle<RefusalReason>,
}

impl Auth {
    pub(crate) fn new(cx: &Context) -> Self {
        Auth {
            senders: Senders::new(cx.config().limits.members_max),
            refused_hosts: RefusedHosts::default(),
            sources: SourceLimits::new(cx.me().instance, cx.now()),
            refusals: LogThrottle::new(REFUSAL_INTERVAL, NOTICES_MAX),
        }
    }

    /// Rejects a datagram before decryption if it is foreign or replayed, or if its source sends too many from unknown senders. The
    /// header is not authenticated yet, so it is only used to reject.
    pub(crate) fn screen(&mut self, cx: &Context, from: SocketAddr, bytes: &[u8]) -> Result<(), Refused> {
        let Some(stamp) = cx.codec().look_at(bytes)? else { return Ok(()) };
        let trust = if is_own(cx, stamp) { Trust::Replayed } else { self.senders.peek(stamp, || is_member(cx, stamp)) };
        match trust {
            Trust::Replayed if cx.obeys(Rule::ReplayWindow) => Err(Refused::Replayed),
            Trust::Unproven if !self.sources.admits(cx.now(), from) => Err(Refused::Rate),
            _ => Ok(()),
        }
    }

    /// Checks the stamp of a decrypted datagram, and records it for replay protection.
    pub(crate) fn check(&mut self, cx: &Context, stamp: Stamp) -> Trust {
        let trust = if is_own(cx, stamp) { Trust::Replayed } else { self.senders.enter(stamp, is_member(cx, stamp)) };
        match trust {
            Trust::Replayed if cx.lacks(Rule::ReplayWindow) => Trust::Trusted,
            Trust::Unproven if cx.lacks(Rule::UnknownSendersAreChallenged) => Trust::Trusted,
            trust => trust,
        }
    }

    /// Refuses the datagram of an unproven sender, and asks the sender to prove that it is alive.
    pub(crate) fn challenge(&mut self, cx: &mut Context, from: SocketAddr, stamp: Stamp) {
        self.refuse(cx, from, Refused::Unproven);
        if let Some(number) = self.senders.challenge(cx.now(), stamp.sender, || cx.random()) {
            cx.count().proofs_requested += 1;
            // The challenge goes to the source address and is hardly longer than the shortest datagram, so it does not amplify.
            cx.send_datagram(from, &Message::Challenge(number));
        }
    }

    /// Trusts a sender that has proved that it is alive. Returns whether there is room to remember it.
    pub(crate) fn trust(&mut self, cx: &mut Context, stamp: Stamp) -> bool {
        if self.senders.is_full() {
            self.senders.forget_all_but(|instance| cx.membership().active().contains_key(&instance));
        }
        let has_room = self.senders.admit(stamp);
        if !has_room {
            cx.count().refused_limit += 1;
        }
        has_room
    }

    /// Counts and reports a refused packet.
    pub(crate) fn refuse(&mut self, cx: &mut Context, from: SocketAddr, refused: Refused) {
        let stats = cx.count();
        let (counter, reason) = match refused {
            Refused::Malformed => (&mut stats.refused_malformed, RefusalReason::Malformed),
            Refused::Corrupt => (&mut stats.refused_corrupt, RefusalReason::Corrupt),
            Refused::WireVersion(_) => (&mut stats.refused_wire_version, RefusalReason::WireVersion),
            Refused::OtherCluster => (&mut stats.refused_other_cluster, RefusalReason::OtherCluster),
            Refused::Plaintext => (&mut stats.refused_plaintext, RefusalReason::Plaintext),
            Refused::Sealed => (&mut stats.refused_sealed, RefusalReason::Sealed),
            Refused::UnknownKey => (&mut stats.refused_key, RefusalReason::UnknownKey),
            Refused::Forged => (&mut stats.refused_forged, RefusalReason::Forged),
            Refused::Replayed => (&mut stats.refused_replay, RefusalReason::Replayed),
            Refused::Unproven => (&mut stats.refused_unproven, RefusalReason::Unproven),
            Refused::Rate => (&mut stats.refused_rate, RefusalReason::Rate),
            Refused::Source => (&mut stats.refused_source, RefusalReason::Source),
        };
        *counter += 1;
        self.report_refusal(cx, from, reason);
    }

    /// Reports refused input to the log and the scopes, at a limited rate.
    pub(crate) fn report_refusal(&mut self, cx: &mut Context, from: SocketAddr, reason: RefusalReason) {
        let Some(count) = self.refusals.note(cx.now(), reason) else { return };
        if reason == RefusalReason::Unproven {
            // In every join, a datagram of the new node can arrive before its proof.
            line!(NET, [from, reason, count], debug!(%from, %reason, count, "input was refused"));
        } else {
            line!(NET, [from, reason, count], warn!(%from, %reason, count, "input was refused; see the reason"));
        }
        cx.notify_scopes(&Event::InputRefused { reason, count, from });
    }
}

fn is_own(cx: &Context, stamp: Stamp) -> bool {
    stamp.sender.instance == cx.me().instance
}

fn is_member(cx: &Context, stamp: Stamp) -> bool {
    cx.membership().identity_of(stamp.sender.instance).is_some()
}

/// Whether a datagram comes from the address that its sender advertises, or `check_source` is off.
pub(crate) fn has_valid_source(cx: &Context, from: SocketAddr, packet: &Packet<'_>) -> bool {
    if !cx.config().check_source {
        return true;
    }
    let Some(sender) = packet.from.or_else(|| Membership::sender_of(packet.swim)) else { return true };
    let canonical = |addr: SocketAddr| (addr.ip().to_canonical(), addr.port());
    canonical(sender.addr) == canonical(from)
}

/// Proves that this node is alive. A replayed challenge is answered too, but that proves nothing, because each number is used once.
pub(crate) fn answer_challenge(cx: &mut Context, from: SocketAddr, number: u64) {
    if cx.codec().is_keyed() {
        cx.send_datagram(from, &Message::Proof(number));
    } else {
        cx.count().refused_malformed += 1;
    }
}

/// Replaces the keyring. Trusted senders stay trusted, and connections stay open as long as their key is in the ring.
pub(crate) fn set_keyring(cx: &mut Context, keys: &[Key]) -> Result<(), SetKeyringError> {
    let count = keys.len();
    if !cx.codec().is_keyed() {
        return Err(SetKeyringError::Plaintext);
    }
    if !(1..=KEYS_MAX).contains(&count) {
        return Err(SetKeyringError::KeyCount { count });
    }

    let previous = cx.codec_mut().set_keys(keys);
    // A caller sends requests right after its handshake. They would end in doubt if the handshake lost its key.
    if cx.obeys(Rule::HandshakesKeepTheirKeys) {
        cx.links_mut().keep_for_callers(&previous);
    }
    cx.connections().close_unkeyed();
    line!(NET, [count], info!(count, "the keyring was replaced"));
    Ok(())
}
