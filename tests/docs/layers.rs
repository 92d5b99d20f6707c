//! The modules of the state machine, the runtime and the tasks depend on each other one way, in the orders that their documentation gives.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns the files of a module, without those of its tests.
fn files(module: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(module).into_iter().flatten().map(|entry| entry.expect("an entry").path());
    let below = entries.filter(|path| {
        path.extension() == Some("rs".as_ref()) && !path.ends_with("tests.rs") && !path.ends_with("testing.rs")
    });
    below.flat_map(|file| files(&file.with_extension(""))).chain([module.with_extension("rs")]).collect()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|word| !word.is_empty())
}

/// Returns the names that some code takes directly from the module with this path.
fn names_from<'a>(code: &'a str, path: &'a str) -> impl Iterator<Item = &'a str> {
    code.split(path).skip(1).flat_map(|rest| {
        let list = rest.strip_prefix('{').map(|list| list.split('}').next().unwrap_or_default());
        list.unwrap_or(rest)
            .split(',')
            .take(if list.is_some() { usize::MAX } else { 1 })
            .filter_map(|it| words(it).next())
    })
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).expect("a source file")
}

fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src").join(path)
}

#[test]
fn each_module_of_the_state_machine_uses_only_earlier_ones() {
    check_order("proto", &read(&source("proto/io.rs")));
}

#[test]
fn each_module_of_the_runtime_uses_only_earlier_ones() {
    check_order("runtime", "");
}

#[test]
fn each_module_of_the_tasks_uses_only_earlier_ones() {
    check_order("actor/tasks", "");
}

#[test]
fn only_the_lowest_layer_of_the_runtime_knows_the_feature_of_the_test_kit() {
    let knowing = files(&source("runtime")).into_iter().filter(|file| read(file).contains("feature = \"testing\""));
    assert_eq!(Vec::from_iter(knowing), ["runtime/system/simulation.rs", "runtime.rs"].map(source));
}

/// `io` is the code of the module of that name, whose items are all exported.
fn check_order(parent: &str, io: &str) {
    let root = source(parent);
    let path = format!("crate::{}::", parent.replace('/', "::"));
    let index = read(&root.with_extension("rs"));
    let listed = index.split("only those before it:").nth(1).and_then(|rest| rest.split('.').next());
    let order: Vec<&str> = words(listed.expect("the order")).collect();
    let modules = index.lines().filter_map(|line| line.split("mod ").nth(1)?.strip_suffix(';'));
    assert_eq!(modules.filter(|module| !order.contains(module)).collect::<Vec<_>>(), [""; 0], "not in the order");
    let rank = |name: &str| {
        let exports =
            index.lines().filter_map(|line| line.strip_prefix("pub use ").or(line.strip_prefix("pub(super) use ")));
        let exporter = exports.filter(|it| words(it).any(|word| word == name)).find_map(|it| words(it).next());
        let is_of_io =
            ["struct", "enum", "const"].iter().any(|item| names_from(io, &format!("pub {item} ")).any(|it| it == name));
        let module = if order.contains(&name) { name } else { exporter.or(is_of_io.then_some("io"))? };
        order.iter().position(|it| *it == module)
    };
    for (own, module) in order.iter().enumerate() {
        for file in files(&root.join(module)) {
            let text = read(&file);
            let lines = text.lines().take_while(|line| *line != "mod tests {");
            let code: String = lines.filter(|line| !line.trim_start().starts_with("//")).collect();
            let up = "super::".repeat(file.strip_prefix(&root).expect("below it").components().count());
            for name in names_from(&code, &path).chain(names_from(&code, &up)) {
                assert!(rank(name).is_none_or(|used| used <= own), "{} uses {name}", file.display());
            }
        }
    }
}

#[test]
fn actors_use_only_the_public_interface_and_what_is_listed_for_them() {
    let is_public = |name: &str| {
        name.starts_with(char::is_uppercase) || ["actor", "manual", "messages", "rates", "for_actors"].contains(&name)
    };
    for file in files(&source("actor")) {
        assert_eq!(names_from(&read(&file), "crate::").find(|name| !is_public(name)), None, "{}", file.display());
    }
}

#[test]
fn the_base_uses_nothing_else_of_the_crate() {
    for file in files(&source("base")) {
        let text = read(&file);
        let code: String = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
        assert_eq!(names_from(&code, "crate::").find(|name| *name != "base"), None, "{}", file.display());
    }
}

/// Goal: the state machine and the runtime can use the public data types without a circle. A `pub use` only gives a type its public path.
#[test]
fn the_data_types_use_nothing_that_runs() {
    for file in ["admin", "config", "error", "spec", "status"].into_iter().flat_map(|module| files(&source(module))) {
        let text = read(&file);
        let lines = text.lines().take_while(|line| *line != "mod tests {");
        let is_code = |line: &&str| !line.trim_start().starts_with("//") && !line.starts_with("pub use ");
        let code: String = lines.filter(is_code).collect();
        let upward = names_from(&code, "crate::").find(|name| ["proto", "runtime", "actor"].contains(name));
        assert_eq!(upward, None, "{}", file.display());
    }
}
