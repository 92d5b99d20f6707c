//! The limits of tables, rows that can't be read, and a store that fails.

use haulout::CallError;

use super::clerk::{Step, TABLES, TEXTS, VALUES, key, nested, notes, start, steps};
use crate::{millis, secs, seeds};

const MIB: usize = 1 << 20;

#[test]
#[ignore = "slow"]
fn a_handler_beyond_a_limit_commits_nothing() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        for (step, phrase) in [
            (Step::Put(0, (0, "k".repeat(1_022)), 1), "its key has 1025 bytes"),
            (Step::Texts(0..1, Some(MIB - 1)), "the limit is 1048576"),
            (Step::Texts(0..10_000, Some(0)), "10,000 writes"),
            (Step::Texts(0..17, Some(MIB - 2)), "16 MiB"),
            (Step::PutNan, "NaN"),
            (Step::PutNested(128), "127 levels"),
            (Step::SendIfExists('b', steps([Step::Carry(nested(126))])), "127 levels"),
        ] {
            let error = clerk.call(steps([Step::Note(1), Step::Put(1, key(1), 1), step])).await.unwrap_err();
            assert!(matches!(error, CallError::Undelivered(_)) && error.to_string().contains(phrase), "{error}");
        }
        assert_eq!((notes(&cluster, 'a'), cluster.store().rows("clerk/a", TABLES[1])), (vec![], vec![]));
        clerk.call(steps([Step::Put(0, (0, "k".repeat(1_021)), 1), Step::Texts(0..1, Some(MIB - 2))])).await?;
        clerk.call(steps([Step::Texts(0..10_000, Some(0))])).await?;
        assert_eq!(cluster.store().rows("clerk/a", TEXTS).len(), 10_000);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_range_is_whole_or_fails() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        clerk.call(steps([Step::Texts(0..3_500, Some(1))])).await?;
        let (_, reads) = clerk.call(steps([Step::Texts(1..2_400, None), Step::ReadTexts(1_050)])).await?;
        assert!(reads[0].iter().map(|(_, number)| *number).eq([0].into_iter().chain(2_400..3_449)));
        for keys in [0..10, 10..20] {
            clerk.call(steps([Step::Texts(keys, Some(MIB - 200))])).await?;
        }
        assert_eq!(clerk.call(steps([Step::ReadTexts(16)])).await?.1[0].len(), 16);
        let error = clerk.call(steps([Step::ReadTexts(17)])).await.unwrap_err().to_string();
        assert!(error.contains("read it in pages"), "{error}");
        Ok(())
    });
}

#[test]
fn the_deepest_row_and_message_arrive() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        // The request itself takes two levels.
        clerk.send(steps([Step::Carry(nested(125)), Step::PutNested(127)])).await?;
        let error = clerk.send(steps([Step::Carry(nested(126))])).await.unwrap_err();
        assert!(error.to_string().contains("127 levels"), "{error}");
        cluster.advance(secs(1)).await;
        assert_eq!(cluster.store().rows("clerk/a", VALUES), [(0, nested(127))]);
        Ok(())
    });
}

#[test]
#[ignore = "slow"]
fn a_range_is_deleted_in_steps_that_leave_room_for_other_writes() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        for keys in [0..10_000, 10_000..18_000] {
            clerk.call(steps([Step::Texts(keys, Some(0))])).await?;
        }
        let expire = || steps([Step::Texts(20_000..20_500, Some(0)), Step::RemoveTexts(17_000)]);
        for (has_more, count) in [(1, 8_500), (0, 8_500), (0, 0)] {
            assert_eq!(clerk.call(expire()).await?.1, [[(key(has_more), count)]]);
        }
        let left = cluster.store().rows("clerk/a", TEXTS).into_iter().map(|(number, _)| number);
        assert!(left.eq((17_000..18_000).chain(20_000..20_500)));

        for keys in [0..10, 10..20] {
            clerk.call(steps([Step::Texts(keys, Some(MIB - 200))])).await?;
        }
        // The values are not read, so their size does not end a step.
        assert_eq!(clerk.call(steps([Step::RemoveTexts(20)])).await?.1, [[(key(0), 20)]]);
        assert_eq!(cluster.store().rows("clerk/a", TEXTS).len(), 1_500);
        Ok(())
    });
}

/// Method: with a slow store, the time of a call shows the number of its statements.
#[test]
#[ignore = "slow"]
fn many_keys_share_a_statement_up_to_the_limit_of_a_read() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        clerk.call(steps([Step::Texts(0..2_500, Some(1))])).await?;
        cluster.store().slow(millis(100));
        let began = cluster.elapsed();
        let (_, reads) = clerk.call(steps([Step::GetTexts(500..3_000)])).await?;
        assert!(reads[0].iter().map(|(_, number)| *number).eq(500..2_500));
        assert!(cluster.elapsed() - began < millis(500), "{:?}", cluster.elapsed() - began);

        for keys in [0..10, 10..20] {
            clerk.call(steps([Step::Texts(keys, Some(MIB - 200))])).await?;
        }
        assert_eq!(clerk.call(steps([Step::GetTexts(0..16)])).await?.1[0].len(), 16);
        let error = clerk.call(steps([Step::GetTexts(0..17)])).await.unwrap_err().to_string();
        assert!(error.contains("fewer keys"), "{error}");

        let uncommitted = |times| steps([Step::Texts(0..1, Some(MIB - 200)), Step::GetFirstText(times)]);
        clerk.call(uncommitted(16)).await?;
        let error = clerk.call(uncommitted(17)).await.unwrap_err().to_string();
        assert!(error.contains("fewer keys"), "{error}");
        Ok(())
    });
}

/// Goal: no depth overflows the stack, which would end this process.
#[test]
fn a_value_that_is_too_deep_for_the_stack_is_refused() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        for levels in [600, 1_100, 3_000] {
            let carrying = || steps([Step::Carry(nested(levels))]);
            assert!(clerk.send(carrying()).await.is_err());
            assert!(clerk.call(steps([Step::PutNested(levels)])).await.is_err());
            let result = clerk.call(carrying()).key(levels).await;
            assert_eq!(result.is_ok(), levels < 1_024);
        }
        assert_eq!(clerk.call(steps([Step::Carry(nested(130)), Step::Note(1)])).key("fits").await?.0, [1]);
        Ok(())
    });
}

#[test]
fn a_row_of_another_type_is_an_error_and_is_kept() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        clerk.call(steps([Step::Put(0, key(-1), 7)])).await?;
        let error = clerk.call(steps([Step::Misread])).await.unwrap_err().to_string();
        assert!(error.contains(r#"the row [-1,""] of the table first"#), "{error}");
        assert_eq!(cluster.store().rows("clerk/a", TABLES[0]), [(key(-1), 7)]);
        Ok(())
    });
}

/// Goal: W5.
#[test]
fn an_outage_never_looks_like_a_missing_row() {
    seeds(1, async |cluster| {
        let clerk = start(&cluster, 1).await?;
        for (outage, succeeds) in [(3, true), (40, false)] {
            clerk.call(steps([Step::Put(0, key(1), 7)])).await?;
            cluster.store().down();
            let call = tokio::spawn(clerk.call(steps([Step::Get(0, key(1))])).within(secs(60)).into_future());
            cluster.advance(secs(outage)).await;
            cluster.store().up();
            assert_eq!(call.await?.ok().map(|(_, reads)| reads), succeeds.then(|| vec![vec![(key(1), 7)]]));
        }
        Ok(())
    });
}

#[test]
fn a_delete_from_outside_takes_the_rows_along() {
    seeds(2, async |cluster| {
        let clerk = start(&cluster, 2).await?;
        clerk.call(steps([Step::Put(0, key(1), 7)])).await?;
        cluster.client("s").await?.delete_child("clerk/a").await?;
        assert_eq!(clerk.call(steps([Step::Put(0, key(2), 8), Step::Prefix(0, 1)])).await?.1, [[]]);
        assert_eq!(cluster.store().rows("clerk/a", TABLES[0]), [(key(2), 8)]);
        Ok(())
    });
}
