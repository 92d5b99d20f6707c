//! The shop's books: a line for each payment, and their sum.

use haulout::BoxError;
use haulout::actor::{Actor, ActorContext, Handle, Table};
use serde::{Deserialize, Serialize};

const LINES: Table<u64, Book> = Table::new("lines");

#[derive(Default, Serialize, Deserialize)]
pub struct Books {
    lines: u64,
    cents: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Book {
    pub cents: u64,
}

haulout::impl_request!(Book as "book" => ());

impl Actor for Books {
    const KIND: &'static str = "books";
    type Requests = (Book,);
}

impl Handle<Book> for Books {
    async fn handle(&mut self, line: Book, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.lines += 1;
        self.cents += line.cents;
        ctx.table(LINES).put(&self.lines, &line);
        Ok(())
    }
}
