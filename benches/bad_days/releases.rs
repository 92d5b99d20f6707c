//! Lets this program compile against releases from 0.1.6 on. A type's own method takes precedence over that of a trait, so these are used
//! only where the library lacks the method.

#![allow(dead_code, reason = "today's library has all of these methods")]

use haulout::{ChildContext, ScopeBuilder};

pub(crate) trait LacksOptions: Sized {
    fn shedding(self, _: bool) -> Self {
        panic!("this release can't turn shedding off")
    }

    fn reserves(self, _: bool) -> Self {
        panic!("this release can't turn reserves off")
    }

    fn balance(self, _: f64) -> Self {
        panic!("this release can't balance")
    }
}

impl LacksOptions for ScopeBuilder {}

pub(crate) trait LacksLoads {
    fn set_load(&self, _: f64) {}
}

impl LacksLoads for ChildContext {}
