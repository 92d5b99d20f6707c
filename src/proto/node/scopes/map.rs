//! The scopes of a node, and which of them have to be advanced.
//!
//! Most inputs concern one scope. If the node advanced all scopes after each input, the cost of a scope would grow with the number of the
//! others. A scope can only change while it is borrowed mutably, so this map notes each such borrow, and the node advances and flushes only
//! the scopes that were borrowed. A scope that has work left afterwards says so with [`Scope::needs_advance`], and is advanced after every
//! input until that work is done. A scope that only waits for a time has a timer, which borrows the scope.

use std::ops::Bound;

use crate::base::ordered::{Iter, OrdMap, OrdSet, Parts};
use crate::proto::ScopeId;
use crate::proto::context::Context;
use crate::proto::scope::Scope;

/// How many of the scopes that are not advanced a debug build checks after each input. The simulator has fewer scopes than this.
const CHECKED_MAX: usize = 4;

/// The scopes that a node has joined. None is ever removed.
#[derive(Debug)]
pub(in crate::proto::node) struct Scopes {
    all: OrdMap<ScopeId, Scope>,
    /// The scopes that may have changed since they were last advanced, or that had work left then.
    active: OrdSet<ScopeId>,
    /// The scopes that have been advanced since the last flush, and are no longer active.
    unflushed: OrdSet<ScopeId>,
    /// How many steps the scopes have taken, flushes included.
    #[cfg(test)]
    pub(super) steps: usize,
}

// Reading.
impl Scopes {
    pub(in crate::proto::node) fn new() -> Self {
        Scopes {
            all: OrdMap::new(),
            active: OrdSet::new(),
            unflushed: OrdSet::new(),
            #[cfg(test)]
            steps: 0,
        }
    }

    pub(in crate::proto::node) fn len(&self) -> usize {
        self.all.len()
    }

    pub(in crate::proto::node) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(in crate::proto::node) fn contains_key(&self, id: &ScopeId) -> bool {
        self.all.contains_key(id)
    }

    pub(in crate::proto::node) fn get(&self, id: &ScopeId) -> Option<&Scope> {
        self.all.get(id)
    }

    pub(in crate::proto::node) fn values(&self) -> Parts<Iter<'_, ScopeId, Scope>, &Scope> {
        self.all.values()
    }

    /// Returns all scopes once, beginning behind this id.
    pub(in crate::proto::node) fn round_after(&self, id: ScopeId) -> impl Iterator<Item = &Scope> {
        let later = self.all.range((Bound::Excluded(id), Bound::Unbounded));
        let earlier = self.all.range(..=id);
        later.chain(earlier).map(|(_, scope)| scope)
    }

    /// Returns the active scopes. They include every scope that [needs to be advanced](Scope::needs_advance).
    pub(in crate::proto::node) fn active(&self) -> impl Iterator<Item = &Scope> {
        self.active.iter().filter_map(|id| self.all.get(id))
    }

    /// Whether the first few of the scopes that are not active have no work left.
    pub(in crate::proto::node) fn are_others_idle(&self, cx: &Context) -> bool {
        let others = self.all.values().filter(|scope| !self.active.contains(&scope.id()));
        others.take(CHECKED_MAX).all(|scope| !scope.needs_advance(cx))
    }
}

// Changing. Each of these makes its scopes active.
impl Scopes {
    pub(super) fn insert(&mut self, scope: Scope) {
        self.active.insert(scope.id());
        self.all.insert(scope.id(), scope);
    }

    pub(in crate::proto::node) fn get_mut(&mut self, id: &ScopeId) -> Option<&mut Scope> {
        let scope = self.all.get_mut(id)?;
        self.active.insert(*id);
        Some(scope)
    }

    /// Lends the scopes one after the other. That is for what concerns the whole node. To change one scope, find it with
    /// [`values`](Self::values), because each scope that this iterator yields is advanced.
    pub(in crate::proto::node) fn values_mut(&mut self) -> impl Iterator<Item = &mut Scope> {
        let active = &mut self.active;
        self.all.iter_mut().map(move |(id, scope)| {
            active.insert(*id);
            scope
        })
    }
}

// Advancing.
impl Scopes {
    /// Takes a step in each active scope.
    pub(in crate::proto::node) fn step_active(&mut self, cx: &mut Context, step: fn(&mut Scope, &mut Context)) {
        #[cfg(test)]
        {
            self.steps += self.active.len();
        }
        // An only scope is always active, and looking it up for each step would make an idle datagram cost several per cent more.
        if self.active.len() == self.all.len() {
            for scope in self.all.values_mut() {
                step(scope, cx);
            }
            return;
        }
        for id in &self.active {
            if let Some(scope) = self.all.get_mut(id) {
                step(scope, cx);
            }
        }
    }

    /// Notes that the active scopes have been advanced. Those with work left stay active.
    pub(in crate::proto::node) fn note_advanced(&mut self, cx: &Context) {
        // Advancing an only scope costs less than keeping track of it.
        if self.all.len() == 1 {
            return;
        }
        self.active.retain(|id| {
            let stays_active = self.all[id].needs_advance(cx);
            if !stays_active {
                self.unflushed.insert(*id);
            }
            stays_active
        });
    }

    /// Flushes the scopes that may have changed since the last flush.
    pub(in crate::proto::node) fn flush(&mut self, cx: &mut Context) {
        if self.unflushed.is_empty() {
            self.step_active(cx, Scope::flush);
            return;
        }
        self.unflushed.extend(self.active.iter().copied());
        #[cfg(test)]
        {
            self.steps += self.unflushed.len();
        }
        while let Some(id) = self.unflushed.pop_first() {
            let Some(scope) = self.all.get_mut(&id) else { continue };
            scope.flush(cx);
            if scope.needs_advance(cx) {
                self.active.insert(id);
            }
        }
    }
}
