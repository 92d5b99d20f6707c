//! The methods with which a run reports its load.

use std::sync::Arc;

use super::load_sampler;
use crate::runtime::child::context::ChildContext;
use crate::runtime::observe::loads::Meter;

/// # Load
impl ChildContext {
    /// Sets the load of this run. The value holds until you set it again, so use it for a level, such as bytes in memory or open
    /// connections.
    ///
    /// You choose the unit, and all children of a scope must use the same unit. The load appears in `haulout top` and in the metrics, and
    /// [`ScopeBuilder::balance`](crate::ScopeBuilder::balance) uses it to decide which children to move.
    ///
    /// Each run begins with a load of 0, so report the load again after each start. A negative number or NaN counts as 0. Each call takes
    /// two locks that are rarely contended.
    ///
    /// # Example
    /// ```
    /// # fn example(ctx: haulout::ChildContext, cache: Vec<u8>) {
    /// ctx.set_load(cache.len() as f64);
    /// # }
    /// ```
    #[doc(alias = "report_load", alias = "cost")]
    pub fn set_load(&self, load: f64) {
        self.meter().set(load);
    }

    /// Counts work of this run, such as one request or the bytes of a message.
    ///
    /// haulout computes the work per second, and adds that rate to the load from [`set_load`](Self::set_load). The rate falls to 0 by
    /// itself when the work ends.
    ///
    /// If you can, count the work that arrives, and not the work that is completed. A saturated node completes less than is asked of it,
    /// and would look less busy than it is.
    ///
    /// # Example
    /// ```
    /// # fn example(ctx: haulout::ChildContext, message: Vec<u8>) {
    /// ctx.add_load(message.len() as f64); // the load is in bytes per second
    /// # }
    /// ```
    pub fn add_load(&self, work: f64) {
        self.meter().add(work);
    }

    fn meter(&self) -> Arc<Meter> {
        let (meter, is_new) = self.signal().meter();
        if is_new {
            load_sampler::register(self.dispatcher(), self.scope_id(), self.id().clone(), &meter);
        }
        meter
    }
}
