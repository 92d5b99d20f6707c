//! What haulout concludes from the name of a user's type.
//!
//! serde does not say whether a list is a set, or whether the content of a `Some` is another `Option`, so only [`type_name`] can tell. Some
//! of these conclusions decide what is stored. Rust does not promise how it spells a type, so all of them are in this file, and its tests
//! fail if a new compiler changes a spelling.

use std::any::type_name;

const OPTION: &str = "core::option::Option<";
const RESULT: &str = "core::result::Result<";
/// The types that are encoded like their content.
const POINTERS: [&str; 2] = ["alloc::boxed::Box<", "alloc::sync::Arc<"];

/// Whether the path of the outermost type ends like this.
fn is_type(name: &str, end: &str) -> bool {
    name.split('<').next().is_some_and(|outermost| outermost.ends_with(end))
}

/// Whether a type is a bare `str`. No derived field has one, so it is a name that serde passes for `tag` or `flatten`.
#[inline]
pub(crate) fn is_str(name: &str) -> bool {
    name == type_name::<str>()
}

/// Whether the order of a collection that serde passes as a list means nothing.
pub(crate) fn is_set(name: &str) -> bool {
    is_type(name, "HashSet") || is_type(name, "BTreeSet") || is_type(name, "BinaryHeap") || name.contains("set::Iter<")
}

/// Whether the name of a map says that its order is random. That includes the maps of other crates, such as `AHashMap`.
pub(crate) fn is_like_hash_map(name: &str) -> bool {
    is_type(name, "HashMap")
}

/// Whether a map is named exactly `HashMap`, as those of the standard library and of hashbrown are.
pub(crate) fn is_hash_map(name: &str) -> bool {
    is_type(name, "::HashMap")
}

/// Like [`is_hash_map`], for a set or its iterator. A `LinkedHashSet` keeps its order, and must not count.
pub(crate) fn is_hash_set(name: &str) -> bool {
    is_type(name, "::HashSet") || is_type(name, "::hash::set::Iter")
}

pub(crate) fn is_sorted_map(name: &str) -> bool {
    is_type(name, "::BTreeMap")
}

/// Whether a type is one of the two of serde_json that hold a number. Decimal types write the private form too, but may lose digits when
/// they read an `f64`.
#[inline]
pub(crate) fn is_json_type(name: &str) -> bool {
    name.ends_with("serde_json::value::Value") || name.ends_with("serde_json::number::Number")
}

/// Like [`is_json_type`], also for the content of a `Box` or an `Arc`, which pass their serializer on.
pub(crate) fn holds_json_type(name: &str) -> bool {
    let is_pointer = is_type(name, "::Box") || is_type(name, "::Arc");
    is_json_type(if is_pointer { name.trim_suffix('>') } else { name })
}

#[inline]
pub(crate) fn is_option(name: &str) -> bool {
    name.starts_with(OPTION)
}

/// Whether a type is an `Option` whose content is not another one.
pub(crate) fn is_single_option(name: &str) -> bool {
    name.strip_prefix(OPTION).is_some_and(|content| !is_option(content))
}

/// If a type is a `Result`, returns the rest of its name, which begins with the type of its `Ok`.
pub(crate) fn inside_result(name: &str) -> Option<&str> {
    name.strip_prefix(RESULT)
}

/// Whether a type is a `Result` whose `Ok` has no data.
pub(crate) fn is_unit_result(name: &str) -> bool {
    inside_result(name).is_some_and(|rest| rest.starts_with("(), "))
}

/// If a type is a `Box` or an `Arc`, returns the rest of its name, which begins with the type of its content.
pub(crate) fn inside_pointer(name: &str) -> Option<&str> {
    POINTERS.iter().find_map(|pointer| name.strip_prefix(pointer))
}

/// Returns the name of the type to which a reference leads, or the name itself.
pub(crate) fn without_reference(name: &str) -> &str {
    name.trim_start_matches('&').trim_prefix("mut ")
}

#[cfg(test)]
#[allow(clippy::disallowed_types, reason = "only the names of these types are used")]
mod tests {
    use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, HashSet, VecDeque, hash_set};
    use std::sync::Arc;

    use serde_json::{Number, Value};

    use super::*;

    struct AHashMap;

    type Predicate = fn(&str) -> bool;

    const PREDICATES: [(&str, Predicate); 12] = [
        ("str", is_str),
        ("set", is_set),
        ("like-hashed", is_like_hash_map),
        ("hashed", is_hash_map),
        ("sorted", is_sorted_map),
        ("json", is_json_type),
        ("holds-json", holds_json_type),
        ("option", is_option),
        ("single", is_single_option),
        ("result", |name| inside_result(name).is_some()),
        ("unit-result", is_unit_result),
        ("pointer", |name| inside_pointer(name).is_some()),
    ];

    /// Goal: this compiler spells the types as the predicates expect. Method: each real type, with all predicates that hold for it.
    #[test]
    fn each_type_is_recognised_by_its_name() {
        let table = [
            (type_name::<str>(), "str"),
            (type_name::<&str>(), ""),
            (type_name::<String>(), ""),
            (type_name::<&Vec<HashSet<u8>>>(), ""),
            (type_name::<&VecDeque<u8>>(), ""),
            (type_name::<&HashSet<u8>>(), "set"),
            (type_name::<&BTreeSet<u8>>(), "set"),
            (type_name::<&BinaryHeap<u8>>(), "set"),
            (type_name::<hash_set::Iter<'_, u8>>(), "set"),
            (type_name::<&HashMap<u8, BTreeMap<u8, u8>>>(), "like-hashed hashed"),
            (type_name::<&AHashMap>(), "like-hashed"),
            (type_name::<&BTreeMap<u8, HashMap<u8, u8>>>(), "sorted"),
            (type_name::<Value>(), "json holds-json"),
            (type_name::<&Number>(), "json holds-json"),
            (type_name::<Box<Value>>(), "holds-json pointer"),
            (type_name::<Arc<Number>>(), "holds-json pointer"),
            (type_name::<Vec<Value>>(), ""),
            (type_name::<Option<u8>>(), "option single"),
            (type_name::<Option<Option<u8>>>(), "option"),
            (type_name::<Result<(), String>>(), "result unit-result"),
            (type_name::<Result<Option<()>, ()>>(), "result"),
            (type_name::<Box<Option<u8>>>(), "pointer"),
        ];
        for (name, expected) in table {
            let holding = PREDICATES.iter().filter(|(_, holds)| holds(name)).map(|(label, _)| *label);
            assert_eq!(Vec::from_iter(holding).join(" "), expected, "{name}");
        }
    }

    #[test]
    fn the_content_of_a_type_is_found() {
        let content = inside_result(type_name::<Result<Box<Option<u8>>, ()>>()).and_then(inside_pointer);
        assert!(content.is_some_and(is_option));
        for name in [type_name::<String>(), type_name::<&&String>(), type_name::<&mut String>()] {
            assert_eq!(without_reference(name), type_name::<String>());
        }
    }
}
