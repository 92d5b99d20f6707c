//! The manual. Begin with [`production`], which takes a small service from its first line to a deployment.
//!
//! These modules exist only in the documentation. They show the pages in `docs/` of the repository, which also has the examples and
//! manifests that they name.

macro_rules! pages {
    ($($name:ident $file:literal $($is_tested:ident)?,)*) => {$(
        #[cfg(not(doctest))]
        #[doc = include_str!(concat!("../docs/", $file, ".md"))]
        #[doc = concat!("\n<script>", include_str!("manual/links.js"), "</script>")]
        pub mod $name {}

        $(
            #[cfg(all(doctest, feature = "runtime"))]
            mod $name {
                #[doc = include_str!(concat!("../docs/", $file, ".md"))]
                mod $is_tested {}
            }
        )?
    )*};
}

// The examples of the pages marked `tested` are documentation tests. All others are excerpts, which `tests/docs/excerpts.rs` checks.
pages! {
    actor_state "actor-state" tested,
    actors "actors" tested,
    arguments "arguments",
    calls "calls" tested,
    choosing "choosing" tested,
    clients "clients" tested,
    comparison "comparison" tested,
    configuration "configuration" tested,
    console "console",
    consumers_tutorial "consumers-tutorial" tested,
    dependencies "dependencies" tested,
    deployments "deployments" tested,
    erasing "erasing" tested,
    failovers "failovers" tested,
    failure_detection "failure-detection" tested,
    failures "failures" tested,
    glossary "glossary" tested,
    guarantees "guarantees" tested,
    kubernetes "kubernetes" tested,
    messages "messages" tested,
    monitoring "monitoring" tested,
    on_demand "on-demand" tested,
    operating "operating" tested,
    performance "performance" tested,
    placement "placement" tested,
    production "production" tested,
    rates "rates" tested,
    reports "reports" tested,
    schedules "schedules" tested,
    several_databases "several-databases" tested,
    singletons "singletons" tested,
    sql "sql" tested,
    store "store" tested,
    store_databases "store-databases" tested,
    streams "streams" tested,
    supervision "supervision" tested,
    systemd_and_compose "systemd-and-compose" tested,
    tables "tables" tested,
    tasks "tasks" tested,
    testing "testing" tested,
    troubleshooting "troubleshooting" tested,
    tutorial "tutorial" tested,
    upgrading "upgrading" tested,
}

#[cfg(all(doctest, feature = "runtime"))]
#[doc = include_str!("../README.md")]
mod readme {}
