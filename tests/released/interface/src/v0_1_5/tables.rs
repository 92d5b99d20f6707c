//! Reads and deletes of several rows, and the listing of one table.

use haulout::ChildId;
use haulout::actor::StoredRow;
use haulout::testing::seeds;

use super::fixture::{Diary, Expire, Read, SCOPE, note, notes, service};

#[test]
fn several_rows_are_read_and_deleted_at_once() {
    seeds(1, async |cluster| {
        let diary = cluster.start(1, service).await?[0].supervisor().actor::<Diary>("ann");
        for text in ["one", "two", "three"] {
            diary.call(note(text)).await?;
        }
        let read = diary.call(Read { keys: vec![3, 9, 1] }).await?;
        assert_eq!(read, [Some("three".into()), None, Some("one".into())]);
        let expired = diary.call(Expire { before: 3 }).await?;
        assert_eq!(expired, (2, false, vec![None, None, Some("three".into())]));
        assert_eq!(notes(&cluster, "ann"), ["three"]);
        Ok(())
    });
}

#[test]
fn an_operator_lists_one_table() {
    seeds(1, async |cluster| {
        let supervisor = cluster.start(1, service).await?[0].supervisor();
        for key in ["ann", "ann", "bob"] {
            supervisor.actor::<Diary>(key).call(note("text")).await?;
        }
        let store = cluster.store().handle();
        let rows = store.rows(&cluster.config().cluster, SCOPE);
        let all: Vec<StoredRow> = rows.page_of_table("notes", None, None).await?;
        assert_eq!(all.len(), 3);
        let ann = ChildId::new("diary/ann")?;
        assert_eq!(rows.page_of_table("notes", Some(&ann), Some(&all[0])).await?, all[1..2]);

        let state = store.saved_states(&cluster.config().cluster, SCOPE).get("diary/ann").await?;
        assert_eq!(state.map(|state| state.is_unfinished_import()), Some(false));
        Ok(())
    });
}
