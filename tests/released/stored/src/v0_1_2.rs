//! What 0.1.2 has stored: children and a saved state. Its dumps are in `tests/store`, because the store's unit tests read them too. They
//! were written by those tests, so this module has no function `fill`.

use std::fs;

use haulout::{ChildId, Store};

use crate::ROOT;
use crate::release::{Database, Release};

pub const RELEASE: Release = Release { version: "0.1.2", cluster: "shop", functions: 26, dump };
const SCOPE: &str = "bank";

fn dump(_: &Release, database: Database) -> String {
    fs::read_to_string(format!("{ROOT}/tests/store/{}-1.sql", database.name())).unwrap()
}

/// Reads the children and the state, and writes a state.
pub async fn check(url: &str) {
    let store = Store::connect(url).await.unwrap();
    let children = store.export_children(RELEASE.cluster, SCOPE).await.unwrap();
    let mut arguments: Vec<_> = children.iter().map(|child| child.spec().unwrap().spec().args.to_vec()).collect();
    arguments.sort();
    assert_eq!(arguments, [&b"\0\xff"[..], b"args"]);

    let states = store.saved_states(RELEASE.cluster, SCOPE);
    assert_eq!(states.get("account").await.unwrap().unwrap().decode::<u8>(), Ok(7));
    states.put(&ChildId::new("account").unwrap(), vec![8]).await.unwrap();
    assert_eq!(states.get("account").await.unwrap().unwrap().decode::<u8>(), Ok(8));
}
