//! The tutorial and the guide to testing show the code of the example.

const TUTORIAL: &str = include_str!("../../../../docs/chat-tutorial.md");
const SOURCES: [&str; 3] =
    [include_str!("../../src/room.rs"), include_str!("../../src/web.rs"), include_str!("../../src/service.rs")];

fn unindented(code: &str) -> String {
    code.lines().map(str::trim).collect::<Vec<_>>().join("\n")
}

fn check_excerpts(page: &str, sources: &[&str]) {
    let excerpts: Vec<_> = page.split("```rust,ignore\n").skip(1).flat_map(|rest| rest.split("```").next()).collect();
    assert!(!excerpts.is_empty());
    for excerpt in excerpts {
        assert!(sources.iter().any(|code| unindented(code).contains(&unindented(excerpt))), "outdated:\n{excerpt}");
    }
}

#[test]
fn every_excerpt_is_in_the_example() {
    check_excerpts(TUTORIAL, &SOURCES);
    check_excerpts(include_str!("../../../../docs/testing.md"), &[include_str!("faults.rs")]);
}
