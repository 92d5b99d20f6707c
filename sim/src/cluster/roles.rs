//! The singletons, listers and kinds that a node declares because of its label `@role`.
//!
//! A simulated lister lists nothing. The events of a scenario start its rows, which the protocol can't tell from an applied set.

use haulout::ChildSpec;

use super::NodeOptions;

/// The label that gives a node a role. A node with the role `web` declares nothing, and lacks the kinds of the other roles.
pub(crate) const ROLE_LABEL: &str = "@role";
pub(crate) const WEB: &str = "web";
pub(crate) const SINGLETON_PREFIX: &str = "haulout:singleton:";
pub(crate) const LISTER_PREFIX: &str = "haulout:lister:";
pub(crate) const ROW_PREFIX: &str = "haulout:row:";
/// The kind under which users start `ROLE-turned`, until a release turns that child into a singleton.
pub(crate) const TURNED: &str = "turned";

/// Replaces the label of a node's role with what that role declares in a version of the service.
///
/// Each release changes the singleton `ROLE-job`, every third one drops the lister `ROLE-rows`, and all but the first have the singleton
/// `ROLE-turned`.
pub(super) fn declare(options: &mut NodeOptions, version: &str) {
    let Some(role) = options.labels.remove(ROLE_LABEL) else { return };
    // A scenario gives every node the kinds of all its events.
    options.kinds.retain(|kind| kind != TURNED && !kind.starts_with(ROW_PREFIX));
    if role == WEB {
        return;
    }

    let release = version.parse::<usize>().map_or(0, |number| number.saturating_sub(1));
    add(options, SINGLETON_PREFIX, &format!("{role}-job"), format!("connects:run release:{release}"));
    if release % 3 != 2 {
        add(options, LISTER_PREFIX, &format!("{role}-rows"), "connects:attempts".into());
        options.kinds.push(format!("{ROW_PREFIX}{role}-rows"));
    }
    if release == 0 {
        options.kinds.push(TURNED.into());
    } else {
        add(options, SINGLETON_PREFIX, &format!("{role}-turned"), String::new());
    }
}

fn add(options: &mut NodeOptions, prefix: &str, name: &str, args: String) {
    let kind = format!("{prefix}{name}");
    if let Ok(spec) = ChildSpec::raw(name, &kind, args) {
        options.children.push(spec);
        options.kinds.push(kind);
    }
}
