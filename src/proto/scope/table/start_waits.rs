//! The list of what a start waits for, in the order in which it does.
//!
//! The code that starts a child and the code that explains a child to an operator must not disagree, so both walk these lists.
//! `src/proto/scope/runner/waits.rs` passes each question to the part that can answer it.

/// Declares [`StartWait`] and one list for each stage, so that a reason can't be missing from its list. A variant may be followed by
/// the clause with which `explain` continues "it is waiting to be started on a node".
macro_rules! start_waits {
    (@clause) => { None };
    (@clause $clause:literal) => { Some($clause) };
    ($($(#[$stage_doc:meta])* $stage:ident { $($(#[$doc:meta])* $wait:ident $(= $clause:literal)?,)* })*) => {
        /// A reason for which a child does not start on this node now.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum StartWait {
            $($($(#[$doc])* $wait,)*)*
        }

        impl StartWait {
            $($(#[$stage_doc])* pub(crate) const $stage: &[StartWait] = &[$(StartWait::$wait),*];)*

            /// Returns the words for `explain`. A wait has none if it is short, or if `NotRunning` or the child's claim reports it.
            pub(crate) fn clause(self) -> Option<&'static str> {
                match self {
                    $($(StartWait::$wait => start_waits!(@clause $($clause)?),)*)*
                }
            }
        }
    };
}

start_waits! {
    /// What keeps this node from wanting to start a child. Such a wait also ends a round that has begun. The check must have no effect,
    /// because the audit repeats it. The part that begins or ends the wait marks the child. Only the first wait that holds is reported,
    /// and `updates.rs` acts on `Staying` and `Demand`, so a new wait goes after those two.
    BEFORE_TAKING {
        /// The child is suspended.
        Suspension,
        /// The child may end its process, and is not to be tried yet.
        Trial,
        /// The child waits for its node to come back.
        Node,
        /// No member can run the child.
        Owner,
        /// Another member owns the child.
        Ownership,
        /// The child stays on the member that runs it.
        Staying,
        /// The child is an actor that has run before, and nothing has asked for it.
        Demand,
    }

    /// What an owner waits for before it begins a round. The Asks of the round stop the old run, so the child is still up during these
    /// waits. The part that ends the wait marks the child, or begins the round.
    BEFORE_ASKING {
        /// The child's arguments are being decoded.
        Decoding,
        /// The child's kind may fail on this node, so the child stays where it runs or goes to the next member.
        Fitness,
        /// The child's arguments have to be decoded first, or its `init` has to run first. This must be the last wait of its stage,
        /// because the end of a preparation begins the round without walking the list again.
        Preparation,
    }

    /// What a round waits for. These waits are the protocol itself, so the round checks them on its own.
    WHILE_ASKING {
        /// Other rounds go first: too many are asking, no start slot is free, or the old node is busy sending states.
        Turn = "which starts other children first",
        /// Some active members have not answered Free. The clause is followed by their names.
        Permission = "which needs the permission of",
    }

    /// What a start waits for when it has the permission of the members. The round goes on, and checks again at its next attempt.
    BEFORE_STARTING {
        /// The child may end its process, and no member has answered. This may be the last process, so the child waits until that is known.
        FirstAnswer,
        /// Placement has begun to hold the child back since the round began.
        Placement,
        /// No slot of the start budget is free.
        Slot = "which starts other children first",
    }

    /// What a run waits for before its code is launched. The run keeps what it has got so far, and asks again if its permission expires.
    /// The part that ends the wait calls `continue_start`.
    BEFORE_LAUNCHING {
        /// The node has reached the limit of the child's kind. This comes before the store, so that no lock is held during the wait.
        Room,
        /// The store has not granted the lock of an exclusive child, or has not recorded the only run of a temporary child.
        Store,
    }

    /// What a run waits for before it comes to the list for launching again. `restarts.rs` begins and ends these waits.
    BEFORE_RESTARTING {
        /// The delay after a failure has not ended.
        Backoff,
        /// This node was declared down, and has not compared its state with that of a member yet.
        Resync,
        /// No slot of the start budget is free.
        RestartSlot,
    }
}
