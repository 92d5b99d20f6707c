//! A listed row as the arguments of a typed child.

use std::fmt::Display;
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::first_listing::FirstListing;
use crate::error::BoxError;
use crate::runtime::child::context::{Child, ChildContext};
use crate::runtime::child::kinds::guarded;
use crate::runtime::sync::BoxCall;
use crate::spec::ChildSpec;

type Run<I, A> = dyn Fn((I, A), ChildContext) -> BoxCall<Result<(), BoxError>> + Send + Sync;

/// What a node needs to run the rows of one list.
pub(super) struct RowCode<I, A> {
    pub(super) first_listing: Arc<FirstListing>,
    pub(super) run: Box<Run<I, A>>,
}

/// The names and the order of the fields are a stored format.
#[derive(Serialize, Deserialize)]
pub(super) struct Row<I, A> {
    id: I,
    args: A,
    /// Injected by the node that runs it.
    #[serde(skip, default = "Option::default")]
    pub(super) code: Option<Arc<RowCode<I, A>>>,
}

impl<I, A> Child for Row<I, A>
where
    I: Serialize + DeserializeOwned + Send + 'static,
    A: Serialize + DeserializeOwned + Send + 'static,
{
    /// Only messages show this. The lister gives each spec the kind of its list.
    const KIND: &'static str = "row";

    async fn run(self, ctx: ChildContext) -> Result<(), BoxError> {
        let code = self.code.ok_or("the row has no closure")?;
        if !code.first_listing.is_over() {
            // Boxed, because every row would otherwise keep the room for this wait.
            Box::pin(code.first_listing.wait(&ctx)).await;
        }
        if ctx.is_stopping() {
            return Ok(());
        }
        (code.run)((self.id, self.args), ctx).await
    }
}

/// A row without its types, so that the lister is compiled only once.
pub(super) struct EncodedRow {
    pub(super) id: String,
    /// A spec of which only the arguments count.
    pub(super) args: Result<ChildSpec, String>,
}

impl EncodedRow {
    pub(super) fn new<I, A>(id: I, args: A) -> Self
    where
        I: Display + Serialize + DeserializeOwned + Send + 'static,
        A: Serialize + DeserializeOwned + Send + 'static,
    {
        // A panic here fails the whole listing, because without an id the row's child could not be kept.
        let text = id.to_string();
        let row = Row { id, args, code: None };
        EncodedRow { id: text, args: guarded(|| ChildSpec::new("row", &row).map_err(|error| error.to_string())) }
    }
}
