//! Keeps a changed type from misreading arguments that are stored without their names. `src/spec/names_check.rs` has the stored form.

use twox_hash::XxHash3_64;

use super::digest::digest_with_names;
use super::{Arguments, guarded, read_grown};
use crate::error::SpecError;
use crate::runtime::codec::values;
use crate::spec::{ChildSpec, NamesCheck, Spec, named_form};

/// Returns the number of fields and the hash of a value, of which only the first `fields_max` fields count.
fn hash<C: Arguments>(child: &C, fields_max: u64) -> Option<(u64, u64)> {
    values::with_room_for(child, |_| digest_with_names(child, fields_max)).ok()?
}

/// Adds the check to a spec that has only the plain form. `named` is the form that was too large, if there is one.
pub(super) fn add<C: Arguments>(spec: ChildSpec, named: Option<&[u8]>) -> Result<ChildSpec, SpecError> {
    let plain = &spec.spec().args;
    // A type may normalise what it decodes, so the check is for the value that a reader gets.
    let decoded = read_grown::<C>(plain).map_err(SpecError::Deserialize)?;
    let Some((fields, hash)) = hash(&decoded, u64::MAX) else {
        return Err(super::named::unwritable::<C>("its decoded value can't be serialized".into()));
    };
    let identity = named.and_then(named_form::hash).unwrap_or_else(|| hash ^ XxHash3_64::oneshot(plain));
    spec.with_names_check(NamesCheck { fields, hash, identity })
}

/// Returns decoded arguments, unless their spec has a check that they fail.
pub(super) fn verify<C: Arguments>(spec: &Spec, child: C) -> Result<C, String> {
    let Some(check) = spec.names_check() else { return Ok(child) };
    guarded::<C, _>(|| {
        if hash(&child, check.fields) == Some((check.fields, check.hash)) {
            return Ok(child);
        }
        Err(
            "they are too large to be stored with their field names, and the type has changed in more than new fields at its end",
        )
    })
}
