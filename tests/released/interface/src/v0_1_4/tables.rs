//! Tables, from a handler and from an operator's side.

use haulout::actor::{
    Actor, ActorContext, Handle, ReadContext, Rows, StoredRow, StoredRows, Table, TableError, TableKey, TableReader,
    TableRef,
};
use haulout::testing::{Host, seeds};
use haulout::{BoxError, ChildId, Supervisor, impl_request};
use serde::{Deserialize, Serialize};

use super::fixture::{Order, Pay, SCOPE, paid, service};
use crate::v0_1_1::traits::implement;

const STOCK: Table<(String, u32), u64> = Table::new("stock");
const NAMES: Table<String, String> = Table::new("names");
/// The same rows as another type.
const NUMBERS: Table<String, u64> = Table::new(NAMES.name());

implement!([TableKey] u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, String, Vec<u8>, [u8; 16]);
implement!([TableKey](u64, String), (u8, u8, u8), (u8, u8, u8, u8), (i64, String, Vec<u8>, [u8; 4], u8));

type Stock<'a> = Rows<'a, (String, u32), u64>;
const _: fn(&ActorContext<Shelf>) -> TableRef<'_, String, String> = |ctx| ctx.table(NAMES);
const _: fn(&ReadContext<Shelf>) -> TableReader<'_, String, String> = |ctx| ctx.table(NAMES);
const _: fn(&ReadContext<Shelf>) -> Stock<'_> = |ctx| ctx.table(STOCK).with_prefix("tea");

#[derive(Default, Serialize, Deserialize)]
struct Shelf {}

/// Writes and reads in every way, and asserts the results.
#[derive(Serialize, Deserialize)]
struct Fill {}

impl_request!(Fill as "fill" => ());

impl Actor for Shelf {
    const KIND: &'static str = "shelf";
    type Requests = (Fill,);
}

async fn values(rows: Stock<'_>) -> Result<Vec<u64>, TableError> {
    Ok(rows.await?.into_iter().map(|(_, value)| value).collect())
}

impl Handle<Fill> for Shelf {
    async fn handle(&mut self, _: Fill, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        for (item, size, count) in [("tea", 10, 1), ("tea", 9, 2), ("rice", 1, 3), ("salt", 1, 4)] {
            ctx.table(STOCK).put(&(item.to_owned(), size), &count);
        }
        ctx.table(STOCK).delete(&("salt".to_owned(), 1));
        assert_eq!(values(ctx.table(STOCK).range(..)).await?, [3, 2, 1]);
        assert_eq!(values(ctx.table(STOCK).range(..("tea".to_owned(), 10))).await?, [3, 2]);
        assert_eq!(values(ctx.table(STOCK).with_prefix("tea").rev().limit(1)).await?, [1]);

        ctx.table(NAMES).put("a", &"Ann".to_owned());
        assert_eq!(ctx.table(NAMES).get("a").await?.as_deref(), Some("Ann"));
        let misread = ctx.table(NUMBERS).get("a").await;
        assert!(matches!(misread, Err(TableError::Deserialize { table: "names", .. })), "{misread:?}");
        ctx.table(NAMES).clear();
        Ok(())
    }
}

async fn shelves(host: Host) -> Result<Supervisor, BoxError> {
    Ok(host.scope(SCOPE).await?.actor::<Shelf>().join().await?)
}

#[test]
fn rows_are_written_and_read_in_the_order_of_their_keys() {
    seeds(1, async |cluster| {
        cluster.start(1, shelves).await?[0].supervisor().actor::<Shelf>(1).call(Fill {}).await?;
        let expected = [(("rice".to_owned(), 1), 3), (("tea".to_owned(), 9), 2), (("tea".to_owned(), 10), 1)];
        assert_eq!(cluster.store().rows("shelf/1", STOCK), expected);
        assert!(cluster.store().rows("shelf/1", NAMES).is_empty());
        Ok(())
    });
}

#[test]
fn a_failed_handler_leaves_no_row_and_an_operator_copies_the_others() {
    seeds(1, async |cluster| {
        let order = cluster.start(1, service).await?[0].supervisor().actor::<Order>(1);
        order.call(Pay { cents: 5 }).await?;
        order.call(Pay { cents: 13 }).await.unwrap_err();
        order.call(Pay { cents: 7 }).await?;
        assert_eq!(paid(&cluster, "1"), [5, 7]);

        let store = cluster.store().handle();
        let stored: StoredRows = store.rows(&cluster.config().cluster, SCOPE);
        let id = ChildId::new("order/1")?;
        let [first]: [StoredRow; 1] = stored.first_of_each(&id, 1).await?.try_into().unwrap();
        let [second]: [StoredRow; 1] = stored.page(Some(&id), Some(&first)).await?.try_into().unwrap();
        assert_eq!((second.actor(), second.kind(), second.table()), (&id, "order", "payments"));
        assert_eq!(second.key(), "2");
        assert_eq!(second.decode::<serde_json::Value>().unwrap()["cents"], 7);

        let other = ChildId::new("order/2")?;
        let copy = StoredRow::new(other.clone(), "order", "payments", second.sort_key(), second.value()).unwrap();
        stored.put(&other, vec![0x80_u8], &[copy]).await?;
        assert_eq!(paid(&cluster, "2"), [7]);
        Ok(())
    });
}
