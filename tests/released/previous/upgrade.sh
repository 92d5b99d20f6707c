# shellcheck shell=bash
# Applies to the previous release's own examples and tests the steps that the changelog asks of users, where their code would not compile
# otherwise. The result still compiles with that release. Empty the function after each release.

# upgrade_programs TREE
upgrade_programs() {
  local tree=$1
  local copy='    const PREPARED_COPY: haulout::tasks::PreparedCopy<Self> = haulout::tasks::PreparedCopy::With(Self::clone);'
  if [[ -e $tree/.upgraded ]]; then return; fi
  # "A task is prepared once for each attempt."
  sed -i -e "/const NAME: &'static str = \"deliver\";/a\\$copy" -e 's/^pub(crate) struct Deliver /#[derive(Clone)] &/' \
    "$tree/examples/webhooks/endpoint.rs"
  sed -i "/const NAME: &'static str = \"work\";/a\\$copy" "$tree/tests/kit/tasks/tenant.rs"
  sed -i -E 's/=> PreparedCopy::(PrepareAgain|None),/=> PreparedCopy::With(Self::clone),/' "$tree/tests/kit/tasks/prepared_copies.rs"
  # "A `Handle` never replies without the database."
  sed -i '/token_checks_waived/d' "$tree/tests/kit/actors/outdated_copies.rs"
  touch "$tree/.upgraded"
}
