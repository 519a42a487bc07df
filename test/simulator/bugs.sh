#!/usr/bin/env bash
# Puts each bug in testdata/bugs back, and prints how soon the simulator finds it. It doesn't change the working tree.
# The arguments are names of bugs. Without any, it tries all.
set -euo pipefail
cd "$(dirname "$0")/../.."
bugs=test/simulator/testdata/bugs
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
[ $# -gt 0 ] || set -- $(basename -s .patch $bugs/*.patch)

failed=0
for bug; do
    replacements=
    for file in $(sed -n 's|^+++ b/||p' "$bugs/$bug.patch"); do
        install -D -m 644 "$file" "$work/$file"
        replacements+="${replacements:+,}\"$PWD/$file\":\"$work/$file\""
    done
    patch --silent --directory "$work" --strip 1 <"$bugs/$bug.patch"
    echo "{\"Replace\":{$replacements}}" >"$work/overlay.json"
    "${GO:-go}" test -overlay "$work/overlay.json" -c -o "$work/simulator" ./test/simulator

    TIMEFORMAT='%U %S'
    { time "$work/simulator" -test.run TestSimulate -seed "${SEED:-1}" -scenarios "${SCENARIOS:-100000}" \
        >"$work/log" 2>&1 || true; } 2>"$work/time"
    seconds=$(awk '{ printf "%.1f", $1 + $2 }' "$work/time")
    # Each patch has a pattern for the rules that its bug breaks, so that another failure doesn't count.
    rule=$(sed -n 's/^Breaks: //p' "$bugs/$bug.patch")
    if [[ $(grep -m 1 -o 'scenario [0-9]* (seed .*' "$work/log") =~ ^(scenario [0-9]+).*breaks\ ($rule):.*\ --\ (.*) ]]; then
        echo "$bug: found in ${BASH_REMATCH[1]}, after $seconds s of CPU time (${BASH_REMATCH[2]}: ${BASH_REMATCH[3]})"
    else
        failed=1
        cat "$work/log"
        echo "$bug: NOT FOUND as a violation of $rule"
    fi
done
exit $failed
