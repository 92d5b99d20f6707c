//! An account whose state lists the token of every debit and credit. It may be overdrawn.

use std::time::Duration;

use haulout::actor::{Actor, ActorContext, Handle};
use haulout::{BoxError, Request};
use serde::{Deserialize, Serialize};

/// Half of the accounts are exclusive.
pub(crate) const ACCOUNTS: u64 = 12;
/// Long enough that alarms are pending whenever a node is replaced.
const ALARM_DELAY: Duration = Duration::from_millis(1_500);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Account<const EXCLUSIVE: bool> {
    pub(crate) cents: i64,
    pub(crate) debits: Vec<String>,
    pub(crate) credits: Vec<String>,
}

pub(crate) fn is_exclusive(account: u64) -> bool {
    account % 2 == 1
}

/// Debits the account. The credit is sent at once, or by an alarm.
#[derive(Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) credit: Credit,
    pub(crate) by_alarm: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Release(Credit);

#[derive(Serialize, Deserialize)]
pub(crate) struct Credit {
    pub(crate) token: String,
    pub(crate) to: u64,
    pub(crate) cents: i64,
}

impl Request for Transfer {
    const NAME: &'static str = "transfer";
    type Reply = ();
}

impl Request for Release {
    const NAME: &'static str = "release";
    type Reply = ();
}

impl Request for Credit {
    const NAME: &'static str = "credit";
    type Reply = ();
}

impl<const EXCLUSIVE: bool> Actor for Account<EXCLUSIVE> {
    const KIND: &'static str = if EXCLUSIVE { "vault" } else { "account" };
    const EXCLUSIVE: bool = EXCLUSIVE;
    type Requests = (Transfer, Release, Credit);
}

impl<const EXCLUSIVE: bool> Handle<Transfer> for Account<EXCLUSIVE> {
    async fn handle(
        &mut self,
        Transfer { credit, by_alarm }: Transfer,
        ctx: &mut ActorContext<Self>,
    ) -> Result<(), BoxError> {
        self.cents -= credit.cents;
        self.debits.push(credit.token.clone());
        if by_alarm {
            ctx.alarm(&credit.token.clone(), ctx.now() + ALARM_DELAY, Release(credit));
        } else {
            send(ctx, credit);
        }
        Ok(())
    }
}

impl<const EXCLUSIVE: bool> Handle<Release> for Account<EXCLUSIVE> {
    async fn handle(&mut self, Release(credit): Release, ctx: &mut ActorContext<Self>) -> Result<(), BoxError> {
        send(ctx, credit);
        Ok(())
    }
}

impl<const EXCLUSIVE: bool> Handle<Credit> for Account<EXCLUSIVE> {
    async fn handle(&mut self, credit: Credit, _: &mut ActorContext<Self>) -> Result<(), BoxError> {
        self.cents += credit.cents;
        self.credits.push(credit.token);
        Ok(())
    }
}

fn send<A: Actor>(ctx: &ActorContext<A>, credit: Credit) {
    match is_exclusive(credit.to) {
        true => ctx.actor::<Account<true>>(credit.to).send(credit),
        false => ctx.actor::<Account<false>>(credit.to).send(credit),
    }
}
