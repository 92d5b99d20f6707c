//! The run of an actor asks whether it still has its token.

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::sync::oneshot;

use crate::error::SaveError;
use crate::proto::{ChildEvent, TokenVerdict};
use crate::runtime::child::context::ChildContext;

/// A check that is under way.
pub(crate) struct TokenCheck(oneshot::Receiver<Result<TokenVerdict, SaveError>>);

impl ChildContext {
    /// Begins a check. The run must await it before it begins another, which would otherwise get the result of this earlier one.
    pub(crate) fn check_token(&self) -> TokenCheck {
        let (checker, result) = oneshot::channel();
        if self.store_use().is_some_and(|store| store.begin_token_check(checker)) {
            self.send_event(ChildEvent::CheckToken);
        }
        TokenCheck(result)
    }
}

impl Future for TokenCheck {
    type Output = Result<TokenVerdict, SaveError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // The sender is dropped when the run ends.
        let has_ended = Err(SaveError::Superseded { may_be_saved: false });
        Pin::new(&mut self.0).poll(cx).map(|result| result.unwrap_or(has_ended))
    }
}
