//! A cache of recent specs, so that children that differ only in their id share one copy.

use std::sync::Arc;

use twox_hash::XxHash3_64;

use crate::spec::Spec;

/// A few small specs that have been seen lately. A record with an equal spec gets the cached copy.
#[derive(Debug, Default)]
pub(super) struct Specs {
    seen: Vec<Option<Arc<Spec>>>,
    /// The slot that was used last. The children of a batch usually arrive with that same copy.
    last: usize,
}

impl Specs {
    /// The number of slots. A service has few kinds, and children with individual arguments have nothing to share.
    const MAX: usize = 64;
    /// Specs with larger arguments are not worth looking up.
    const ARGS_BYTES_MAX: usize = 128;

    pub(super) fn share(&mut self, spec: &mut Arc<Spec>) {
        let is_shared = matches!(self.seen.get(self.last), Some(Some(last)) if Arc::ptr_eq(last, spec));
        if is_shared || spec.payload_bytes() > Self::ARGS_BYTES_MAX {
            return;
        }
        self.seen.resize(Self::MAX, None);
        let kind = XxHash3_64::oneshot(spec.kind.as_str().as_bytes());
        let hash = XxHash3_64::oneshot_with_seed(kind, &spec.args);
        self.last = hash as usize % Self::MAX;
        let slot = &mut self.seen[self.last];
        match slot {
            Some(seen) if **seen == **spec => *spec = seen.clone(),
            _ => *slot = Some(spec.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::ChildSpec;

    /// Goal: equal specs are kept once, and different ones are never confused. Method: two of each.
    #[test]
    fn equal_specs_are_shared() {
        let mut specs = Specs::default();
        let spec = |args: &'static str| {
            let spec = ChildSpec::raw("id", "kind", args).unwrap();
            Arc::new(spec.spec().clone())
        };
        let mut all = ["a", "b", "a", "b"].map(spec);
        for spec in &mut all {
            specs.share(spec);
        }
        assert!(Arc::ptr_eq(&all[0], &all[2]) && Arc::ptr_eq(&all[1], &all[3]));
        assert_eq!([&*all[0], &*all[1]], [&*spec("a"), &*spec("b")]);
    }
}
