//! The manual. Begin with [`consumers_tutorial`] for plain children, or with [`tutorial`] and [`actors`]. Both paths lead to
//! [`production`].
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
    chat_tutorial "chat-tutorial",
    choosing "choosing",
    clients "clients" tested,
    comparison "comparison",
    configuration "configuration",
    console "console",
    consumers_tutorial "consumers-tutorial",
    dependencies "dependencies",
    deployments "deployments",
    erasing "erasing" tested,
    failovers "failovers",
    failure_detection "failure-detection",
    failures "failures",
    glossary "glossary",
    guarantees "guarantees",
    kubernetes "kubernetes",
    messages "messages" tested,
    monitoring "monitoring",
    on_demand "on-demand" tested,
    operating "operating",
    performance "performance",
    placement "placement",
    production "production",
    rates "rates" tested,
    reports "reports",
    schedules "schedules",
    several_databases "several-databases" tested,
    singletons "singletons" tested,
    sql "sql",
    status "status",
    store "store" tested,
    store_databases "store-databases",
    streams "streams" tested,
    systemd_and_compose "systemd-and-compose",
    tables "tables" tested,
    tasks "tasks" tested,
    testing "testing" tested,
    tutorial "tutorial",
    upgrading "upgrading",
    webhooks "webhooks",
}

#[cfg(all(doctest, feature = "runtime"))]
#[doc = include_str!("../README.md")]
mod readme {}
