# Checks and their conditions. Each part loads this file first. A part continues after a fault, so it does not use `set -e`.
set -u

# The parts change users, mounts and services.
if [ $$ != 1 ] || [ "$PWD" != /disk/repository ]; then
    echo "cannot run outside of new namespaces; use tests/real-deploy/run" >&2
    exit 2
fi

passed=0
failed=0

say() {
    echo "$*" >&3
    echo "==== $(date +%T) $*"
}

# `check CLAIM COMMAND...` reports whether the command succeeds.
check() {
    if "${@:2}"; then
        say "ok     $1"
        passed=$((passed + 1))
    else
        say "FAULT  $1"
        failed=$((failed + 1))
        return 1
    fi
}

# Makes a check on which the later ones depend.
need() {
    if ! check "$@"; then
        sum_up
        exit 1
    fi
}

# Prints the totals. After a fault, it adds the logs of the nodes to that of the part, and fails.
sum_up() {
    ((failed == 0)) || show_logs
    say "$passed passed, $failed failed"
    ((failed == 0))
}

not() {
    ! "$@"
}

# `prints PATTERN COMMAND...` succeeds if a line of the output matches, whatever the exit code is.
prints() {
    local output
    output="$("${@:2}" 2>&1)"
    tail -n 20 <<<"$output"
    grep --extended-regexp --quiet -- "$1" <<<"$output"
}

# `within SECONDS COMMAND...` repeats the command until it succeeds, and shows its last output.
within() {
    local end=$((SECONDS + $1))
    local output
    until output="$("${@:2}" 2>&1)"; do
        if ((SECONDS >= end)); then
            echo "$output"
            return 1
        fi
        sleep 1
    done
    echo "$output"
}

# `throughout SECONDS COMMAND...` repeats the command, which must succeed each time.
throughout() {
    local end=$((SECONDS + $1))
    while ((SECONDS < end)); do
        "${@:2}" || return
        sleep 2
    done
}
