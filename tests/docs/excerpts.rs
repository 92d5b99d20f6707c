//! Every block of Rust in a page or a doc comment is a documentation test, or an excerpt of code that is compiled.
//!
//! An excerpt may leave out code at its empty lines. Each of its paragraphs must be consecutive lines of the same file or documentation
//! test. Indentation and `pub(crate)` are ignored. `tests/kit/manual` has the code for pages that show no example program.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::pages::{all_files, assert_none, is_repository, read, root};

#[derive(Debug, PartialEq)]
struct Block {
    /// The number of the line with the opening fence.
    line: usize,
    /// Whether rustdoc would skip it.
    is_ignored: bool,
    code: String,
}

/// Returns the blocks of Rust in Markdown. As in rustdoc, a block that names no other language is Rust.
fn rust_blocks(markdown: &str) -> Vec<Block> {
    let is_rust = |tag: &&str| matches!(*tag, "rust" | "rs" | "ignore" | "no_run" | "should_panic" | "compile_fail");
    let mut blocks = Vec::new();
    let mut lines = (1..).zip(markdown.lines().map(str::trim));
    while let Some((line, text)) = lines.next() {
        if !text.starts_with("```") && !text.starts_with("~~~") {
            continue;
        }
        let info = text.trim_start_matches(['`', '~']);
        let fence = &text[..text.len() - info.len()];
        let tags: Vec<&str> = info.split([',', ' ']).filter(|tag| !tag.is_empty()).collect();
        let code: Vec<&str> = lines.by_ref().map(|(_, text)| text).take_while(|text| *text != fence).collect();
        if tags.is_empty() || tags.iter().any(is_rust) {
            let is_ignored = tags.contains(&"ignore") || tags.contains(&"rs");
            blocks.push(Block { line, is_ignored, code: code.join("\n") });
        }
    }
    blocks
}

/// Returns the doc comments of a file as Markdown. Other lines become empty, so that the line numbers stay.
fn doc_comments(code: &str) -> String {
    let mut markdown = String::new();
    for line in code.lines().map(str::trim) {
        let comment = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"));
        // An example that needs a feature opens its block in an attribute, and has a second fence for builds without the feature.
        let attribute = line.strip_prefix("#![cfg_attr(feature = ").and_then(|rest| rest.split_once("doc = \""));
        let fence = attribute.and_then(|(_, rest)| rest.strip_suffix("\")]")).filter(|text| text.starts_with("```"));
        markdown.push_str(comment.or(fence).unwrap_or_default());
        markdown.push('\n');
    }
    markdown
}

/// Returns the lines of code in the form in which they are compared. Line breaks at both ends make only whole lines match.
fn comparable(code: &str) -> String {
    let lines: Vec<&str> = code.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    format!("\n{}\n", lines.join("\n").replace("pub(crate) ", ""))
}

/// `source` is the result of [`comparable`].
fn is_excerpt(block: &str, source: &str) -> bool {
    block.split("\n\n").all(|paragraph| source.contains(&comparable(paragraph)))
}

/// Whether cargo finds this file by itself, as the root of a crate.
fn is_crate_root(file: &Path) -> bool {
    let Some(package) = file.ancestors().find(|folder| folder.join("Cargo.toml").is_file()) else { return false };
    let within = file.strip_prefix(package).expect("it is below its package");
    let parts: Vec<&str> = within.iter().filter_map(|part| part.to_str()).collect();
    matches!(
        parts[..],
        ["src", "lib.rs" | "main.rs"]
            | ["tests" | "examples" | "benches", _]
            | ["tests" | "examples" | "benches", _, "main.rs"]
    )
}

/// Returns the files of the modules that a file declares.
fn modules(file: &Path) -> Vec<PathBuf> {
    let beside = file.parent().expect("a file is in a folder");
    let folder =
        if is_crate_root(file) || file.ends_with("mod.rs") { beside.to_owned() } else { file.with_extension("") };
    let mut candidates = Vec::new();
    for line in text_of(file).lines() {
        if let Some(path) = line.strip_prefix("#[path = \"").and_then(|rest| rest.strip_suffix("\"]")) {
            candidates.push(beside.join(path));
        }
        let words: Vec<&str> =
            line.trim_end_matches(';').split(' ').skip_while(|word| word.starts_with("pub")).collect();
        if let ["mod", name] = words[..] {
            candidates.push(folder.join(name).with_extension("rs"));
            candidates.push(folder.join(name).join("mod.rs"));
        }
    }
    candidates.iter().filter_map(|path| path.canonicalize().ok()).collect()
}

/// Returns the files that are part of a crate. A file that no `mod` names would prove nothing about its excerpts.
fn compiled_files() -> BTreeSet<PathBuf> {
    let mut pending: Vec<PathBuf> = absolute("rs").into_iter().filter(|file| is_crate_root(file)).collect();
    let mut compiled = BTreeSet::new();
    while let Some(file) = pending.pop() {
        if !compiled.contains(&file) {
            pending.extend(modules(&file));
            compiled.insert(file);
        }
    }
    compiled
}

/// Whether cargo runs the examples in this file's documentation, which it does only for libraries.
fn is_in_library(file: &Path) -> bool {
    file.ancestors().any(|folder| folder.ends_with("src") && folder.join("lib.rs").is_file())
}

/// Returns the text of the pages whose examples are documentation tests: those that a library includes, and the `tested` ones of the
/// manual. A path would not identify a page that is included through a symbolic link, because copying a checkout can replace the link.
fn tested_pages() -> BTreeSet<String> {
    let mut pages = Vec::new();
    for file in absolute("rs").iter().filter(|file| is_in_library(file)) {
        for rest in text_of(file).split("doc = include_str!(\"").skip(1) {
            pages.extend(rest.split_once('"').map(|(page, _)| file.with_file_name(page)));
        }
    }
    for line in read("src/manual.rs").lines().filter(|line| line.ends_with("\" tested,")) {
        pages.extend(line.split('"').nth(1).map(|name| root().join(format!("docs/{name}.md"))));
    }
    pages.iter().map(|page| linked_text_of(page)).collect()
}

/// Where git can't create a symbolic link, as by default on Windows, it writes a file that contains the path of the target.
fn linked_text_of(file: &Path) -> String {
    let text = text_of(file);
    let target = file.with_file_name(&text);
    if target.is_file() { text_of(&target) } else { text }
}

fn absolute(ending: &str) -> Vec<PathBuf> {
    all_files(ending).iter().map(|file| root().join(file).canonicalize().expect("the file exists")).collect()
}

fn text_of(file: &Path) -> String {
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

/// Goal: no example can stop compiling unnoticed. Method: each block that rustdoc does not test is looked up in the compiled code.
#[test]
fn every_block_of_rust_is_compiled() {
    if !is_repository() {
        return;
    }
    let tested_pages = tested_pages();
    let mut blocks = Vec::new();
    for page in absolute("md") {
        let text = text_of(&page);
        for block in rust_blocks(&text) {
            blocks.push((page.clone(), tested_pages.contains(&text), block));
        }
    }
    for file in absolute("rs") {
        for block in rust_blocks(&doc_comments(&text_of(&file))) {
            blocks.push((file.clone(), is_in_library(&file), block));
        }
    }

    let mut sources: Vec<String> = compiled_files().iter().map(|file| comparable(&text_of(file))).collect();
    let mut excerpts = Vec::new();
    for (file, is_tested, block) in blocks {
        if is_tested && !block.is_ignored {
            sources.push(comparable(&block.code));
        } else {
            excerpts.push((file, block));
        }
    }

    let mut wrong = Vec::new();
    for (file, Block { line, code, .. }) in &excerpts {
        if !sources.iter().any(|source| is_excerpt(code, source)) {
            wrong.push(format!(
                "{}:{line}: no compiled file has this block. Update it, or add its code to a test",
                file.display()
            ));
        }
    }
    assert_none(&wrong);
    assert!(excerpts.len() > 30, "only {} excerpts were recognised", excerpts.len());
}

/// Goal: blocks and excerpts are read as this file says. Method: one block of each kind, and one excerpt for each mistake.
#[test]
fn blocks_and_excerpts_are_recognised() {
    let blocks = rust_blocks("```sh\nls\n```\n  ```rust,ignore\n  a();\n  ```\n```\nb();\n```");
    let ignored = Block { line: 4, is_ignored: true, code: "a();".into() };
    let plain = Block { line: 7, is_ignored: false, code: "b();".into() };
    assert_eq!(blocks, [ignored, plain]);
    for markdown in ["```rust ignore\na();\n```", "~~~rust,ignore\na();\n~~~", "````ignore\na();\n````"] {
        assert_eq!(rust_blocks(markdown), [Block { line: 1, is_ignored: true, code: "a();".into() }], "{markdown}");
    }
    assert_eq!(doc_comments("//! a\nfn b() {}\n    /// c"), " a\n\n c\n");

    let source = comparable("pub(crate) fn a() {\n    b();\n    // c();\n    d();\n}");
    assert!(is_excerpt("fn a() {\nb();\n\nd();", &source));
    assert!(["b();\nd();", "c();", "fn a()", "b();\n\ne();"].iter().all(|block| !is_excerpt(block, &source)));
}
