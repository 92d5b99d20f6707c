# shellcheck shell=bash
# Applies to the previous release's own examples and tests the steps that the changelog asks of users, where their code would not compile
# otherwise. The result still compiles with that release. Empty the function after each release.

# upgrade_programs TREE
upgrade_programs() {
  # No step is needed so far. The tree is kept between runs, so each step must be safe to repeat.
  :
}
