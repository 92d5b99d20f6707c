//! The rules for joining a cluster, and catching up with its state.

subject! {
    // Settling

    /// If other members have settled, a node settles only after it has pulled the state of one.
    ///
    /// Without it: A new node accepts an id that is already in use.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/sync/settling.rs` `handle_status`
    /// - Test: `sim/tests/rules/replication/bookkeeping.rs` `settling_takes_an_exchange`
    /// - Profile: `swarm`
    SettleByExchange,

    // Joining the cluster

    /// A node that its seeds refuse, or whose datagrams do not get through, does not form its own cluster.
    ///
    /// Without it: A misconfigured node runs a second copy of every child.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/sync/settling.rs` `has_waited`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_refused_node_does_not_form_its_own_cluster`
    /// - Profile: `swarm`
    RefusedNodeFormsNoCluster = ShutOutWaits,

    /// A node does not form its own cluster right after a connection has broken to a seed that refuses it.
    ///
    /// Without it: A refused node forms its own cluster after two connections are reset. With the rule it waits for 10 s.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/admission.rs` `note_broken`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_broken_connection_does_not_end_a_refusal`
    /// - Scenario: `sim/regressions/resets-hide-a-refusal.toml`
    /// - Profile: `swarm`
    RefusalOutlastsResets,

    /// A refusal from an address that only the store has named ends when the store no longer lists that address.
    ///
    /// Without it: If another service gets the address of a dead node, new nodes without seeds stay refused until they are restarted.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/admission.rs` `forget_outdated_refusals`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_refusal_ends_with_the_session_of_its_address`
    /// - Profile: `store`
    /// - Unnoticed in random runs: no other service takes the address of a dead node
    RefusalsEndWithSessions,

    /// A node that has members does not start a cluster with them right after a seed that is not among them has accepted it.
    ///
    /// Without it: In a cold start with broken connections, each of two seeds starts a cluster with the nodes that have joined it. With the
    /// rule a node waits up to 10 s for a seed that has accepted it and has never been a member.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/sync/settling.rs` `misses_seed`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_with_a_member_still_waits_for_a_seed_that_has_accepted_it`
    /// - Scenario: `sim/regressions/resets-split-a-cold-start.toml`
    /// - Profile: `swarm`
    AcceptingSeedsAreAwaited,

    /// With a store, a node stops waiting for a seed that has accepted it when that seed has left, has crashed or was replaced.
    ///
    /// Without it: A new node waits 10 s for a seed that has accepted it and has then left or was replaced, although its store shows that
    /// no other node is there, and its calls time out.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/admission.rs` `note_ended`; `src/proto/scope/sync/settling.rs` `misses_seed`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_seed_that_has_left_is_not_awaited`
    /// - Scenario: `sim/regressions/store-only-member-leaves-during-a-cold-start.toml`
    /// - Profile: `swarm`
    GoneSeedsAreNotAwaited,

    /// A node joins a seed only after datagrams have passed in both directions.
    ///
    /// Without it: A node behind a firewall becomes a member, and all others wait for its answers.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/admission.rs` `steps`; `src/proto/endpoint/handshake.rs` `send_hello`, `read_request`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_without_udp_delays_no_start`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: every start round waits for an unreachable new node until it is declared down, so children start late
    DatagramsBeforeJoin,

    /// While DNS does not answer, seeds are contacted at their last resolved addresses.
    ///
    /// Without it: While DNS does not respond, a node whose first visits failed does not retry, and starts its own cluster.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/joining.rs` `resolve_seeds`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `seeds_are_retried_while_dns_does_not_answer`
    /// - Scenario: `sim/regressions/name-service-falls-silent.toml`
    /// - Profile: `swarm`
    KnownSeedsAreVisited,

    /// A node that can use no address of the other nodes that its seeds name runs nothing.
    ///
    /// Without it: A node that is bound to the wrong IP version starts a second cluster.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/admission.rs` `advertising`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_that_can_use_no_seed_runs_nothing`
    /// - Scenario: `sim/regressions/seeds-of-the-other-ip-version.toml`
    /// - Profile: `swarm`
    UnusableSeedsAreAwaited,

    /// A node without a store begins no cluster while none of its seeds resolves.
    ///
    /// Without it: Replicas that share a mistyped seed each begin a cluster.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/admission.rs` `standing`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_whose_seeds_do_not_resolve_runs_nothing`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: their names appear within the 30 s for which a node looks for its seeds anyway
    UnresolvedSeedsAreAwaited,

    /// A node with kinds and without a store begins a cluster alone only if it is one of its own seeds, or has none.
    ///
    /// Without it: A replica behind a firewall runs a second copy of every singleton.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/admission.rs` `may_begin_alone`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_that_is_no_seed_begins_no_cluster`
    /// - Profile: `swarm`
    OnlySeedsBeginClusters,

    /// A node without a store that other nodes have joined still waits, for up to 30 s, until one of its own seeds resolves.
    ///
    /// Without it: If the names appear late, two seeds each begin a cluster with the first node that joins them.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/admission.rs` `awaits_first_seed`
    /// - Test: `sim/tests/rules/cluster/joining.rs` `a_node_that_was_joined_waits_for_its_own_seeds`
    /// - Scenario: `sim/regressions/seeds-are-joined-before-they-resolve.toml`
    /// - Profile: `gentle`
    MembersAwaitTheirSeeds,

    /// The first child is not placed until `members_min` members are present.
    ///
    /// Without it: The first node of a cold start runs all children, and most of them move a moment later. A node that reaches no seed
    /// runs a second copy of each.
    ///
    /// - Protects: safety
    /// - Code: `src/proto/scope/sync/settling.rs` `check_settling`
    /// - Test: `sim/tests/rules/replication/scopes.rs` `the_first_child_waits_for_the_members_that_were_asked_for`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: the first nodes run everything until the others join
    MembersAreAwaited,

    // Other releases

    /// A member record shows the release of its node.
    ///
    /// Without it: The other nodes take the member for outdated, and do not settle beside it.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/negotiation.rs` `published_number`
    /// - Test: `sim/tests/rules/cluster/outdated_members.rs` `a_node_settles_beside_a_member_of_its_own_release`
    /// - Profile: `swarm`, within a few seeds
    ProtocolIsPublished,

    /// A node does not settle while a member is outdated.
    ///
    /// Without it: An upgrade that skips a release moves children to nodes that the other members can't call.
    ///
    /// - Protects: progress
    /// - Code: `src/proto/scope.rs` `is_held_by_outdated_member`
    /// - Test: `sim/tests/rules/cluster/outdated_members.rs` `a_node_runs_nothing_beside_an_outdated_member`
    /// - Profile: `swarm`
    /// - Unnoticed in random runs: they have no outdated member
    OutdatedMembersAreRefused,
}
