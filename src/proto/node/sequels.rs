//! Sequels that arrive are turned into whole messages, and taken as those are.

use super::Node;
use super::packets::Reader;
use crate::proto::wire::ScopeMessage;
use crate::proto::wire::delta::{SEQUEL_TAG, Sequel};

/// So many are read before the first is taken: about as many reads of memory as a processor has under way.
const READ_AHEAD: usize = 24;

impl Node {
    /// Takes the sequels of `message` with which `rest` begins; what follows them, or `None` if one is malformed.
    pub(super) fn take_sequels<'a>(
        &mut self,
        reader: &Reader,
        mut message: ScopeMessage,
        mut rest: &'a [u8],
        is_stream: bool,
    ) -> Option<&'a [u8]> {
        let scope = reader.scope.filter(|_| self.cx.knows_sequels() && Sequel::may_follow(&message))?;
        if let Some(scope) = self.scopes.get_mut(&scope) {
            scope.share_spec(&mut message);
        }
        let (topic, mut ahead) = (message.topic(), Vec::with_capacity(READ_AHEAD));
        while let [SEQUEL_TAG, ..] = rest {
            while let [SEQUEL_TAG, bytes @ ..] = rest
                && ahead.len() < READ_AHEAD
            {
                let (sequel, after) = postcard::take_from_bytes::<Sequel>(bytes).ok()?;
                self.cx.stats.note_received(topic, rest.len() - after.len());
                ahead.push(sequel);
                rest = after;
            }
            if let Some(scope) = self.scopes.get(&scope) {
                scope.expect(&message, ahead.iter().map(|sequel| &sequel.key));
            }
            for sequel in &ahead {
                if !sequel.turn(&mut message) {
                    return None;
                }
                self.take_scoped(reader, message.clone(), is_stream);
            }
            ahead.clear();
        }
        Some(rest)
    }
}

#[cfg(test)]
mod tests;
