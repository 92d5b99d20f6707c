# shellcheck shell=bash
# Compares the failures of a check against the previous release with a list of intended differences. ../README.md has the format of a list.

# read_list LIST VERSION: prints the entries of the list, and checks that each is under a phrase of the changelog.
read_list() {
  local list=$1 version=$2 line changes phrase=''
  [[ -e $list ]] || fail "$list is missing: see \"After a release\" in tests/released/README.md"
  # Only a later version can explain a difference. Lines are joined, because a phrase may be wrapped.
  changes=$(sed "/^## $version /,\$d" CHANGELOG.md | tr -s ' \n' ' ')
  while read -r line || [[ $line ]]; do
    case $line in
      '' | '#'*) ;;
      '> '*)
        phrase=$(tr -s ' ' <<<"${line#> }")
        [[ $changes == *"$phrase"* ]] || fail "$list quotes a phrase that is not in CHANGELOG.md above $version: $phrase"
        ;;
      *)
        [[ $phrase ]] || fail "$list has no line '> PHRASE' above $line"
        echo "$line"
        ;;
    esac
  done <"$list"
}

# judge LIST VERSION DIRECTORY: compares the sorted files `expected`, `passed` and `failed` in the directory. A listed test that has not run
# counts as neither passed nor failed.
judge() {
  local list=$1 version=$2 results=$3 status=0
  comm -23 "$results/failed" "$results/expected" >"$results/unexpected"
  comm -12 "$results/passed" "$results/expected" >"$results/outdated"
  report "$results/unexpected" "these tests of $version fail. Fix the regression, or add them to $list:" || status=1
  report "$results/outdated" "these tests of $version pass. Remove them from $list:" || status=1
  if ((status)); then exit 1; fi
  echo "ok: $(wc -l <"$results/passed") tests of $version pass, and $(wc -l <"$results/failed") differ as the changelog says"
}

# report FILE MESSAGE: fails with the message and the names in the file, if it has any.
report() {
  if [[ ! -s $1 ]]; then return 0; fi
  echo "FAILED: $2"
  cat "$1"
  return 1
}

fail() {
  echo "FAILED: $*" >&2
  exit 1
}
