//! Code that exists only to work with nodes of versions 0.1.0 and 0.1.1. Each module names the version that needs it, and can be
//! deleted when support for that version ends.
//!
//! The following code also serves only those versions, but can't be separated from its module:
//!
//! | file | item | version | purpose |
//! |---|---|---|---|
//! | `admission.rs` | `calls_back`, `Steps::present`, `Steps::gone` | 0.1.0 | drives the [`greeting`] |
//! | `crdt/capabilities.rs` | `CAN`, `Capability::LABELLED`, `Capabilities::V0_1_1` | 0.1.1 | one label per capability instead of a bit set |
//! | `crdt/capabilities.rs` | `Capabilities::knows_options` | 0.1.0 | keeps children with options away from it |
//! | `crdt/placeholders.rs` | `EntryName::plain` | 0.1.0 | identifies a start-up child without field names |
//! | `wire.rs` | `ScopeMessage::State`, `ScopeMessage::StateHeld` | 0.1.1 | a state in one message |
//! | `wire/refusal_hint.rs` | the `None` of `is_settled` | 0.1.0 | hints of five bytes |
//! | `transport/outbox.rs` | `Outbox::readers` | 0.1.0 | sends it no deltas |
//! | `transport/state_transfer/outgoing.rs` | `Transfer::is_whole` | 0.1.1 | sends a state in one message |
//! | `rpc/connections.rs` | `adapt`, `can` | 0.1.1 | sends it plain MessagePack, and no `Track` or `Taken` |
//! | `rpc/keepalive.rs` | `ASSUME_AFTER` | 0.1.1 | detects a dead connection without asking the peer |

pub(crate) mod greeting;
pub(crate) mod greeting_packets;
mod implied_capabilities;
pub(crate) mod pending_joins;
