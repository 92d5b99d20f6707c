//! The two forms of typed arguments in one string of bytes: postcard, then the same value with the names of its fields, then a trailer.
//! Which types there are and how they are read is for the runtime. Here the string is only taken apart, compared and shortened.
//!
//! Maps are sorted in the named form. If their order is part of the value, it follows that form, with a trailer of its own. Nodes of
//! 0.1.1 take it for the end of the named form, where their reader ignores it.
//!
//! Nodes of the first release know postcard alone, and refuse bytes behind it. For them the end is cut off.

use std::borrow::Cow;

use bytes::Bytes;
use twox_hash::XxHash3_64;

use super::{ChildId, ChildSpec, Spec};
use crate::proto::wire::values::EXTENDED;

/// The bytes at the end that say where postcard ends.
const TRAILER_BYTES: usize = 8;

/// Another one than anybody takes who hashes the same bytes.
const SEED: u64 = 0x6861_756c_6f75_7431;

/// The trailer behind both forms: two bytes with the length of the first one, and six of a hash over everything before. So bytes of
/// users that only look like this are not to be expected: it takes 2⁴⁸ children to meet one.
fn trailer(postcard_bytes: u16, forms: &[u8]) -> [u8; TRAILER_BYTES] {
    let hash = XxHash3_64::oneshot_with_seed(SEED ^ u64::from(postcard_bytes), forms);
    (hash << 16 | u64::from(postcard_bytes)).to_le_bytes()
}

/// The most that a node reads of arguments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Encoding {
    /// Postcard: haulout 0.1.0.
    #[default]
    Plain,
    /// Also the named form: haulout 0.1.1.
    Named,
    /// Also the order of maps, and an extended named form.
    Exact,
}

/// The arguments of a child as they can be read. At least one form is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Forms<'a> {
    /// In postcard, or the bytes that a user gave it. `None` for a type that postcard can't bring back.
    pub(crate) plain: Option<&'a [u8]>,
    /// With the names of fields.
    ///
    /// If it is extended, one more byte follows the value: 1 if there is a `HashMap` in it.
    pub(crate) named: Option<&'a [u8]>,
    /// The order of the maps in the named form, if it counts.
    pub(crate) order: Option<&'a [u8]>,
}

impl<'a> Forms<'a> {
    /// Takes arguments apart. Costs a hash over them.
    pub(crate) fn of(args: &'a [u8]) -> Self {
        let raw = Forms { plain: Some(args), named: None, order: None };
        let Some((forms, told)) = args.split_last_chunk::<TRAILER_BYTES>() else { return raw };
        let postcard_bytes = u16::from_le_bytes([told[0], told[1]]);
        if usize::from(postcard_bytes) >= forms.len() || trailer(postcard_bytes, forms) != *told {
            return raw;
        }
        let (plain, named) = forms.split_at(postcard_bytes.into());
        Forms::of_parts(plain, named)
    }

    fn of_parts(plain: &'a [u8], named: &'a [u8]) -> Self {
        let split = named.split_last_chunk::<TRAILER_BYTES>().and_then(|(both, told)| {
            let order_bytes = u16::from_le_bytes([told[0], told[1]]);
            let (named, order) = both.split_at(both.len().checked_sub(order_bytes.into())?);
            (trailer(order_bytes, order) == *told).then_some((named, Some(order)))
        });
        let (named, order) = split.unwrap_or((named, None));
        Forms { plain: Some(plain).filter(|plain| !plain.is_empty()), named: Some(named), order }
    }

    /// The length of [`joined`](Self::joined).
    pub(crate) fn joined_len(self) -> usize {
        let with_trailer = |part: Option<&[u8]>| part.map_or(0, |part| part.len() + TRAILER_BYTES);
        self.plain.map_or(0, <[u8]>::len) + with_trailer(self.named) + with_trailer(self.order)
    }

    /// The string that [`of`](Self::of) takes apart, if it is no longer than arguments may be.
    pub(crate) fn joined(self) -> Vec<u8> {
        let (mut args, plain) = (Vec::with_capacity(self.joined_len()), self.plain.unwrap_or_default());
        args.extend_from_slice(plain);
        let Some(named) = self.named else { return args };
        args.extend_from_slice(named);
        if let Some(order) = self.order {
            args.extend_from_slice(order);
            args.extend(trailer(order.len() as u16, order));
        }
        args.extend(trailer(plain.len() as u16, &args));
        args
    }

    /// Whether the named form is one that no released node reads.
    pub(crate) fn is_extended(self) -> bool {
        self.named.is_some_and(|named| named.starts_with(&EXTENDED))
    }

    /// The named form, if start-up children and sets are identified by it. In the place of an extended one, released nodes have only the
    /// plain form. That identifies them then, unless it differs from process to process.
    pub(crate) fn identifying(self) -> Option<&'a [u8]> {
        self.named.filter(|named| !self.is_extended() || self.plain.is_none() || named.ends_with(&[1]))
    }

    /// What a node that knows only this encoding writes for the same value. If it would refuse the value, the forms stay as they are.
    pub(crate) fn reduced(self, to: Encoding) -> Self {
        match to {
            Encoding::Exact => self,
            _ if self.plain.is_some() && (to == Encoding::Plain || self.is_extended()) => {
                Forms { named: None, order: None, ..self }
            }
            _ if self.is_extended() => self,
            _ => Forms { order: None, ..self },
        }
    }

    /// Whether these forms have a part that those of the same arguments lack.
    pub(crate) fn adds_to(self, held: Forms<'_>) -> bool {
        let adds_order = self.order.is_some() && held.order.is_none() && self.plain == held.plain;
        adds_order || self.named.is_some() && held.named.is_none()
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

    /// The same for nodes that know only this encoding; `None` if that changes nothing.
    pub(crate) fn reduced(&self, to: Encoding) -> Option<Spec> {
        let forms = Forms::of(&self.args);
        let reduced = Some(forms.reduced(to)).filter(|reduced| *reduced != forms)?;
        Some(Spec { args: reduced.joined().into(), ..self.clone() })
    }

    /// The same without the order of maps in the named form.
    pub(crate) fn without_order(&self) -> Cow<'_, Spec> {
        match Forms::of(&self.args) {
            Forms { order: None, .. } => Cow::Borrowed(self),
            forms => Cow::Owned(Spec { args: Forms { order: None, ..forms }.joined().into(), ..self.clone() }),
        }
    }

    /// As users see it: with the plain form alone, if there is one.
    pub(crate) fn shown(&self) -> Spec {
        let args = Forms::of(&self.args).shortened().map_or_else(|| self.args.clone(), Bytes::copy_from_slice);
        Spec { args, ..self.clone() }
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
            Some((named, _)) => Forms::of_parts(&self.spec.args, named),
            None => Forms::of(&self.spec.args),
        }
    }

    /// The same as [`desired`](Self::desired) of a clone, without the copies that this would throw away.
    pub(crate) fn to_desired(&self, encoding: Encoding) -> Spec {
        let args = match encoding {
            Encoding::Exact if self.names.is_empty() => return self.spec.clone(),
            Encoding::Exact => [&self.spec.args, &*self.names].concat(),
            _ => self.forms().reduced(encoding).joined(),
        };
        let (kind, node_selector) = (self.spec.kind.clone(), self.spec.node_selector.clone());
        Spec { kind, args: args.into(), node_selector, ..self.spec }
    }

    /// What is replicated of it among nodes that all know this encoding.
    pub(crate) fn desired(self, encoding: Encoding) -> Spec {
        if encoding == Encoding::Exact && self.names.is_empty() {
            return self.spec;
        }
        self.to_desired(encoding)
    }
}

/// Arguments in two forms.
#[cfg(test)]
pub(crate) fn both(plain: &[u8], named: &[u8]) -> Vec<u8> {
    Forms { plain: Some(plain), named: Some(named), order: None }.joined()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Restart;

    fn spec(args: impl Into<Bytes>) -> Spec {
        ChildSpec::raw("id", "kind", args).unwrap().spec
    }

    /// Goal: bytes of users are never taken for something else. Method: both forms are found, and with any byte changed, added or left out
    /// the whole is what a user gave.
    #[test]
    fn only_whole_forms_are_taken_apart() {
        let args = both(b"plain", b"named");
        assert_eq!(Forms::of(&args), Forms { plain: Some(b"plain"), named: Some(b"named"), order: None });
        assert_eq!(Forms::of(&both(b"", b"named")), Forms { plain: None, named: Some(b"named"), order: None });
        let mut others = vec![args[1..].to_vec(), args[..args.len() - 1].to_vec(), [&args[..], b"x"].concat(), vec![]];
        others.extend((0..args.len()).map(|changed| {
            let mut args = args.clone();
            args[changed] ^= 1;
            args
        }));
        for raw in others {
            assert_eq!(Forms::of(&raw), Forms { plain: Some(&raw), named: None, order: None });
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
        assert_eq!(shown.clone().desired(Encoding::Exact), desired);
        assert_eq!(shown.desired(Encoding::Plain), spec("plain"));

        let only_named = spec(both(b"", b"named"));
        assert_eq!(only_named.reduced(Encoding::Plain), None);
        assert_eq!(
            ChildSpec::of_desired(ChildId::new("id").unwrap(), &only_named).desired(Encoding::Exact),
            only_named
        );
    }
}
