//! Large arguments beside members of 0.2.0. That release runs no child with a check of its names. It also takes arguments that have lost
//! their plain form for other ones, and would restart their child.

use std::sync::Arc;

use crate::spec::Spec;

/// Returns a spec in a form that all members can run.
pub(crate) fn readable_spec(has_previous: bool, spec: Arc<Spec>) -> Arc<Spec> {
    if spec.names_check().is_some() && has_previous {
        return Arc::new(spec.without_names_check().into_owned());
    }
    spec
}

/// Whether a child should be written again with the same arguments, because `spec` has a part of them that `held` lacks.
pub(crate) fn may_add_to(has_previous: bool, spec: &Spec, held: &Spec) -> bool {
    spec.adds_to(held) && !(spec.lacks_a_form() && has_previous)
}
