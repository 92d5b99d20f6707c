//! The two forms of typed arguments in one string of bytes: postcard, then the same value with the names of its fields, then a trailer.
//! Which types there are and how they are read is for the runtime. Here the string is only taken apart, compared and shortened.
//!
//! Nodes of the first release know postcard alone, and refuse bytes behind it. For them the end is cut off.

use bytes::Bytes;
use twox_hash::XxHash3_64;

use super::{ChildId, ChildSpec, Spec};

/// The bytes at the end that say where postcard ends.
pub(crate) const TRAILER_BYTES: usize = 8;

/// Another one than anybody takes who hashes the same bytes.
const SEED: u64 = 0x6861_756c_6f75_7431;

/// The trailer behind both forms: two bytes with the length of the first one, and six of a hash over everything before. So bytes of
/// users that only look like this are not to be expected: it takes 2⁴⁸ children to meet one.
pub(crate) fn trailer(postcard_bytes: u16, forms: &[u8]) -> [u8; TRAILER_BYTES] {
    let hash = XxHash3_64::oneshot_with_seed(SEED ^ u64::from(postcard_bytes), forms);
    (hash << 16 | u64::from(postcard_bytes)).to_le_bytes()
}

/// The arguments of a child as they can be read. At least one form is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Forms<'a> {
    /// In postcard, or the bytes that a user gave it. `None` for a type that postcard can't bring back.
    pub(crate) plain: Option<&'a [u8]>,
    /// With the names of fields.
    pub(crate) named: Option<&'a [u8]>,
}

impl<'a> Forms<'a> {
    /// Takes arguments apart. Costs a hash over them.
    pub(crate) fn of(args: &'a [u8]) -> Self {
        let raw = Forms { plain: Some(args), named: None };
        let Some((forms, told)) = args.split_last_chunk::<TRAILER_BYTES>() else { return raw };
        let postcard_bytes = u16::from_le_bytes([told[0], told[1]]);
        if usize::from(postcard_bytes) >= forms.len() || trailer(postcard_bytes, forms) != *told {
            return raw;
        }
        let (plain, named) = forms.split_at(postcard_bytes.into());
        Forms { plain: Some(plain).filter(|plain| !plain.is_empty()), named: Some(named) }
    }

    /// Whether they are the same arguments: one form is enough, since a map may have another order in each writing of the other.
    fn are_same(self, other: Forms<'_>) -> bool {
        let is_equal = |one: Option<&[u8]>, other: Option<&[u8]>| one.is_some() && one == other;
        is_equal(self.plain, other.plain) || is_equal(self.named, other.named)
    }

    /// What is left for nodes that read no names, if that differs from what there is.
    pub(crate) fn shortened(self) -> Option<&'a [u8]> {
        self.named.and(self.plain)
    }
}

/// Whether two specs ask for the same. Every comparison of specs comes here. Equal ones, which is nearly all, cost no more than that.
fn are_same<'a>(one: &'a Spec, forms: impl FnOnce() -> Forms<'a>, other: &Spec) -> bool {
    if std::ptr::eq(one, other) || one == other {
        return true;
    }
    let Spec { kind, args: _, restart, shutdown, max_restarts, max_restart_window, node_selector } = one;
    *kind == other.kind
        && (*restart, *shutdown) == (other.restart, other.shutdown)
        && (*max_restarts, *max_restart_window) == (other.max_restarts, other.max_restart_window)
        && *node_selector == other.node_selector
        && forms().are_same(Forms::of(&other.args))
}

impl Spec {
    /// Whether this one asks for the same as another, in whichever forms the arguments of each are.
    pub(crate) fn is_same(&self, other: &Spec) -> bool {
        are_same(self, || Forms::of(&self.args), other)
    }

    /// The same for nodes that read no names; `None` if they can read this one, or no other form is there.
    pub(crate) fn without_names(&self) -> Option<Spec> {
        let args = Bytes::copy_from_slice(Forms::of(&self.args).shortened()?);
        Some(Spec { args, ..self.clone() })
    }

    /// As users see it, who get what nodes of the first release would show them.
    pub(crate) fn shown(&self) -> Spec {
        self.without_names().unwrap_or_else(|| self.clone())
    }
}

impl ChildSpec {
    /// The spec of a child that is desired.
    pub(crate) fn of_desired(id: ChildId, desired: &Spec) -> Self {
        let spec = desired.shown();
        let end = if spec.args.len() < desired.args.len() { &desired.args[spec.args.len()..] } else { &[] };
        ChildSpec { id, spec, names: end.into() }
    }

    /// Whether this asks for what is desired already.
    pub(crate) fn asks_for(&self, desired: &Spec) -> bool {
        are_same(&self.spec, || self.forms(), desired)
    }

    /// Whether it differs from another in nothing but its id, byte by byte.
    pub(crate) fn is_like(&self, other: &ChildSpec) -> bool {
        self.names == other.names && self.spec == other.spec
    }

    /// Its arguments in both forms, if there are two.
    pub(crate) fn forms(&self) -> Forms<'_> {
        match self.names.split_last_chunk::<TRAILER_BYTES>() {
            Some((named, _)) => Forms { plain: Some(&self.spec.args), named: Some(named) },
            None => Forms::of(&self.spec.args),
        }
    }

    /// The same as [`desired`](Self::desired) of a clone, without the copies that this would throw away.
    pub(crate) fn to_desired(&self, with_names: bool) -> Spec {
        if !with_names || self.names.is_empty() {
            return self.spec.clone();
        }
        let (kind, node_selector) = (self.spec.kind.clone(), self.spec.node_selector.clone());
        Spec { kind, args: [&self.spec.args, &*self.names].concat().into(), node_selector, ..self.spec }
    }

    /// What is replicated of it: with the names of fields, if everybody can read them.
    pub(crate) fn desired(self, with_names: bool) -> Spec {
        if !with_names || self.names.is_empty() {
            return self.spec;
        }
        self.to_desired(true)
    }
}

/// Arguments in two forms.
#[cfg(test)]
pub(crate) fn both(plain: &[u8], named: &[u8]) -> Vec<u8> {
    let forms = [plain, named].concat();
    [&forms[..], &trailer(plain.len() as u16, &forms)].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::child::Restart;

    fn spec(args: impl Into<Bytes>) -> Spec {
        ChildSpec::raw("id", "kind", args).unwrap().spec
    }

    /// Goal: bytes of users are never taken for something else. Method: both forms are found, and with any byte changed, added or left out
    /// the whole is what a user gave.
    #[test]
    fn only_whole_forms_are_taken_apart() {
        let args = both(b"plain", b"named");
        assert_eq!(Forms::of(&args), Forms { plain: Some(b"plain"), named: Some(b"named") });
        assert_eq!(Forms::of(&both(b"", b"named")), Forms { plain: None, named: Some(b"named") });
        let mut others = vec![args[1..].to_vec(), args[..args.len() - 1].to_vec(), [&args[..], b"x"].concat(), vec![]];
        others.extend((0..args.len()).map(|changed| {
            let mut args = args.clone();
            args[changed] ^= 1;
            args
        }));
        for raw in others {
            assert_eq!(Forms::of(&raw), Forms { plain: Some(&raw), named: None });
        }
    }

    /// Goal: later versions of haulout find both forms where this one put them. Method: one trailer, byte by byte.
    #[test]
    fn the_trailer_is_what_it_was() {
        assert_eq!(trailer(5, b"plainnamed"), [5, 0x00, 0x8b, 0xd6, 0x6b, 0xde, 0x99, 0xff]);
    }

    /// Goal: one form in common is enough, and nothing else may differ. Method: pairs of specs, in both directions.
    #[test]
    fn specs_are_the_same_if_either_form_of_their_arguments_is() {
        let one = spec(both(b"plain", b"named"));
        let other = |args: Vec<u8>| spec(args);
        let same = [other(b"plain".to_vec()), other(both(b"order", b"named")), other(both(b"plain", b"more"))];
        for same in &same {
            assert!(one.is_same(same) && same.is_same(&one));
            assert!(!one.is_same(&Spec { restart: Restart::Transient, ..same.clone() }));
        }
        for another in [other(b"named".to_vec()), other(both(b"order", b"more")), other(both(b"", b"more"))] {
            assert!(!one.is_same(&another) && !another.is_same(&one));
        }
        assert!(!spec(both(b"", b"a")).is_same(&spec(both(b"", b"b"))));
    }

    /// Goal: what users see of a child can be started again with all that it had. Method: there and back.
    #[test]
    fn what_is_desired_is_shown_without_names_and_keeps_them() {
        let desired = spec(both(b"plain", b"named"));
        let shown = ChildSpec::of_desired(ChildId::new("id").unwrap(), &desired);
        assert_eq!(shown.spec().args, b"plain"[..]);
        assert!(shown.asks_for(&desired) && shown.asks_for(&spec("plain")));
        assert_eq!(shown.clone().desired(true), desired);
        assert_eq!(shown.desired(false), spec("plain"));

        let only_named = spec(both(b"", b"named"));
        assert_eq!(only_named.without_names(), None);
        assert_eq!(ChildSpec::of_desired(ChildId::new("id").unwrap(), &only_named).desired(true), only_named);
    }
}
