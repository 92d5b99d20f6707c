//! The pages of a published package link only to files of that package.
//!
//! A link to another package, or to a file that is not published, works in the repository and is broken for whoever has only the package.
//! A page names such a file as code instead, by its path in the repository.

use std::path::{Component, Path, PathBuf};

use crate::pages::{all_files, assert_none, is_repository, links, prose, read, root, spans};

/// The folders of the published packages.
const PUBLISHED: [&str; 4] = ["", "cli", "console", "sim"];
/// The prefixes of the paths that pages name in place of a link. Others, such as `src/`, may be in the reader's own project.
const NAMED_FOLDERS: [&str; 6] = [".github/", "docs/", "examples/", "fuzz/", "sim/", "tests/released"];

/// A published package. It follows cargo's rules for what is packaged, as far as the manifests use them.
struct Package {
    folder: &'static Path,
    /// The patterns of the manifest's `include`, or `None` if it takes all files.
    include: Option<Vec<String>>,
}

impl Package {
    fn read(folder: &'static str) -> Self {
        let folder = Path::new(folder);
        let manifest: toml::Table = read_file(&folder.join("Cargo.toml")).parse().expect("a manifest is valid");
        let patterns = manifest["package"].get("include").cloned();
        let include = patterns.map(|patterns| patterns.try_into().expect("`include` is a list of strings"));
        Package { folder, include }
    }

    /// Whether the package has this path, which is relative to the repository.
    fn has(&self, path: &Path) -> bool {
        let Ok(inside) = path.strip_prefix(self.folder) else { return false };
        // Cargo leaves out each folder with a manifest of its own, even if `include` lists it.
        for folder in path.ancestors().take_while(|folder| *folder != self.folder) {
            if root().join(folder).join("Cargo.toml").exists() {
                return false;
            }
        }
        let Some(patterns) = &self.include else { return true };
        // The last pattern that matches decides, and one that begins with `!` excludes.
        let decisive = patterns.iter().rfind(|pattern| matches(pattern.trim_start_matches('!'), inside));
        decisive.is_some_and(|pattern| !pattern.starts_with('!'))
    }
}

fn read_file(path: &Path) -> String {
    read(path.to_str().expect("a path is UTF-8"))
}

/// Whether a pattern such as `/src` or `/*.md` includes a path.
fn matches(pattern: &str, path: &Path) -> bool {
    if let Some(ending) = pattern.strip_prefix("/*.") {
        return path.components().count() == 1 && path.extension() == Some(ending.as_ref());
    }
    assert!(pattern.starts_with('/') && !pattern.contains('*'), "this test does not understand the pattern {pattern}");
    path.starts_with(&pattern[1..])
}

/// Returns the path in the repository to which a link leads, or `None` if it leads to no other file.
fn target_of(page: &Path, link: &str) -> Option<PathBuf> {
    if link.starts_with('#') || link.contains(':') {
        return None;
    }
    let file = link.split('#').next()?;
    let mut target = page.parent()?.to_owned();
    for component in Path::new(file).components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if target.file_name().is_some() => _ = target.pop(),
            other => target.push(other),
        }
    }
    Some(target)
}

/// Calls `check` with each paragraph of each packaged page, and fails with the faults that it returns.
#[track_caller]
fn check_pages(check: impl Fn(&Package, &Path, &str) -> Vec<String>) {
    let pages = all_files("md");
    let mut wrong = Vec::new();
    for package in PUBLISHED.map(Package::read) {
        assert!(package.has(&package.folder.join("README.md")), "{:?} has no README", package.folder);
        for page in pages.iter().filter(|page| package.has(page)) {
            for (number, line) in prose(&read_file(page)) {
                for fault in check(&package, page, &line) {
                    wrong.push(format!("{}:{number}: {fault}", page.display()));
                }
            }
        }
    }
    assert_none(&wrong);
}

/// Goal: no link of a published page is broken in its package. Method: each target is looked up among the files of that package.
#[test]
fn no_link_leads_out_of_its_package() {
    if !is_repository() {
        return;
    }
    check_pages(|package, page, line| {
        let mut faults = Vec::new();
        for link in links(line) {
            let Some(target) = target_of(page, &link) else { continue };
            if !package.has(&target) {
                faults.push(format!("the link to {link} leaves the package. Write `{}` as code", target.display()));
            }
        }
        faults
    });
}

/// Goal: a path that stands in place of a link does not go stale. Method: it is looked up in the repository and in the page's package.
#[test]
fn the_paths_that_pages_name_exist() {
    if !is_repository() {
        return;
    }
    check_pages(|package, _, line| {
        let mut faults = Vec::new();
        for (_, span) in spans(line) {
            let is_path = NAMED_FOLDERS.iter().any(|folder| span.starts_with(folder)) && !span.contains([' ', '*']);
            if is_path && !root().join(span).exists() && !root().join(package.folder).join(span).exists() {
                faults.push(format!("there is no `{span}`. Write where it is now"));
            }
        }
        faults
    });
}

/// Goal: each way in which a file can be missing from a package is recognised. Method: one file for each.
#[test]
fn the_files_of_a_package_are_recognised() {
    if !is_repository() {
        return;
    }
    let library = Package::read("");
    for path in ["README.md", "docs/tasks.md", "examples/bank/account.rs"] {
        assert!(library.has(path.as_ref()), "{path}");
    }
    for path in [".github/workflows/checks.yml", "examples/chat", "examples/chat/src/main.rs", "sim/README.md"] {
        assert!(!library.has(path.as_ref()), "{path}");
    }
    let simulator = Package::read("sim");
    for path in ["README.md", "sim/tests/faults/README.md"] {
        assert!(!simulator.has(path.as_ref()), "{path}");
    }
    assert_eq!(target_of("sim/README.md".as_ref(), "../docs/store.md#leases"), Some("docs/store.md".into()));
}
