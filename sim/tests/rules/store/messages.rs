//! The rules for durable messages that few random runs depend on. `mutants --only-rare` tries the others.

use haulout::proto::Rule;

use crate::support::scenario_needs;

#[test]
fn a_run_does_not_save_a_debit_whose_credit_a_restore_has_lost() {
    scenario_needs(Rule::CommitsNoticeRestores, "message-is-lost-in-a-restore");
}

#[test]
fn a_message_that_an_operator_has_deleted_changes_no_state() {
    scenario_needs(Rule::AcksNeedTheirMessage, "message-is-deleted-while-it-is-handled");
}

#[test]
fn a_message_that_has_ended_a_run_is_fetched_alone() {
    scenario_needs(Rule::InterruptedAreFetchedAlone, "message-ends-its-run");
}

#[test]
fn only_one_attempt_of_a_message_is_uncounted() {
    scenario_needs(Rule::OlderMessagesAreCounted, "message-ends-its-run");
}

#[test]
fn a_backlog_does_not_flood_the_cluster_with_wake_calls() {
    scenario_needs(Rule::WakeCallsAreBounded, "messages-to-many-children");
}

#[test]
fn an_alarm_that_is_cancelled_after_its_fetch_is_not_delivered() {
    scenario_needs(Rule::CancelsReachFetched, "alarms-are-cancelled");
}

#[test]
fn a_deleted_child_gets_no_alarm() {
    scenario_needs(Rule::DeletesCancelAlarms, "alarms-are-cancelled");
}

#[test]
fn a_reminder_does_not_bring_an_erased_actor_back() {
    scenario_needs(Rule::ErasuresTakeOwnMessages, "erased-account-has-a-reminder");
}

#[test]
fn a_message_that_is_kept_across_a_load_counts_once() {
    scenario_needs(Rule::LoadsVoidDeliveries, "message-is-kept-across-a-load");
}

#[test]
fn a_child_that_starts_after_its_wake_call_has_timed_out_gets_its_messages() {
    scenario_needs(Rule::UncalledRunsFetch, "message-to-a-child-that-starts-slowly");
}

#[test]
fn a_repeated_fetch_does_not_reorder_messages() {
    scenario_needs(Rule::RepeatedFetchesAreEqual, "message-fetch-is-repeated");
}

#[test]
fn a_carried_message_overtakes_no_other() {
    scenario_needs(Rule::CarriedAreNextInLine, "message-is-carried-past-another");
}

#[test]
fn the_next_run_does_not_take_a_carried_message() {
    scenario_needs(Rule::CarriedNeedToken, "message-is-carried-to-the-next-run");
}

#[test]
fn a_run_does_not_take_a_carried_message_that_it_has_fetched() {
    scenario_needs(Rule::CarriedFollowRequests, "message-is-carried-too-late");
}

#[test]
fn the_failure_of_a_carried_message_counts() {
    scenario_needs(Rule::CarriedFailuresCount, "message-is-carried-and-fails");
}
