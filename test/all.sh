#!/usr/bin/env bash
# Runs everything that `make test` consists of, and prints when each part starts and ends. The end-to-end tests have priority,
# because their hosts have to respond in time. The other parts use the CPU time that's left.
set -uo pipefail
cd "$(dirname "$0")/.."
logs=bin/test-logs
mkdir -p "$logs"

run() { # PRIORITY TARGET...
    local failed=0 nice=$1 start target
    shift
    for target in "$@"; do
        start=$SECONDS
        echo "$(date +%T)  $target: started"
        if nice -n "$nice" make --no-print-directory "$target" >"$logs/$target.log" 2>&1; then
            echo "$(date +%T)  $target: passed after $((SECONDS - start)) s"
        else
            failed=1
            cat "$logs/$target.log"
            echo "$(date +%T)  $target: FAILED after $((SECONDS - start)) s, see $logs/$target.log"
        fi
    done
    return $failed
}

# These tests mostly wait, so start right away. They also build the lab's images, which the end-to-end tests need.
run 0 haproxy &
waiting=$!
# Later builds reuse these packages, also the stand-in's. Builds that run at the same time would each compile them.
# With less garbage collection, the compiler is faster. The end-to-end tests keep the default, because they measure memory.
GOGC=300 run 0 build || exit 1
GOGC=300 run 10 unit race alerts &
others=$!
run 0 e2e
failed=$?
wait "$others" || failed=1
wait "$waiting" || failed=1
exit $failed
