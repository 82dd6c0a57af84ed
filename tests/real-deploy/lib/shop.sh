# The customers of the shop, and its operator.

export CASTY_TOKEN_FILE="$PWD/deploy/secrets/admin.token"

# The URL of the API of each node, by its number.
apis=()

healthy() {
    casty status --wait 2m
}

# Makes the operator and the customers use HTTPS.
call_with_https() {
    export CASTY_URL="${CASTY_URL//http:/https:}"
    export CASTY_CA_FILE="$PWD/deploy/certs/ca.pem"
    export CURL_CA_BUNDLE="$CASTY_CA_FILE"
    local n
    for n in "${!apis[@]}"; do
        apis[n]="${apis[n]/http:/https:}"
    done
}

# `register NUMBER CUSTOMER` makes a write through this node.
register() {
    curl --silent --fail --max-time 15 --output /dev/null --header "Authorization: Bearer $(<deploy/secrets/api.token)" \
        --header "Idempotency-Key: $2" --json "{\"email\":\"$2@example.org\"}" "${apis[$1]}/customer/$2/register"
}

customers() {
    casty entities customer --all
}

has() {
    prints "^$1$" customers
}

lacks() {
    local all
    all="$(customers)" && ! grep --quiet --line-regexp "$1" <<<"$all"
}

# Registers customers until `stop_writes`. Like a load balancer, it tries the next node when one does not answer.
start_writes() {
    local i
    local prefix="from-$SECONDS"
    rm -f /disk/stop /disk/failed
    for ((i = 0; i < 10000; i++)); do
        [ ! -e /disk/stop ] || break
        if register $((i % 3 + 1)) "$prefix-$i" || register $(((i + 1) % 3 + 1)) "$prefix-$i"; then
            echo "$prefix-$i" >>/disk/answered
        else
            echo "$(date +%T) $prefix-$i" >>/disk/failed
        fi
        sleep 0.2
    done &
    writer=$!
}

stop_writes() {
    touch /disk/stop
    wait "$writer"
    echo "answered so far: $(wc -l </disk/answered)"
}

# Succeeds if all writes since `start_writes` were answered.
none_failed() {
    ! grep --no-messages . /disk/failed
}

none_lost() {
    [ -s /disk/answered ] && ! comm -23 <(sort /disk/answered) <(customers | sort) | grep .
}

# Lists the copies of backups, the oldest first.
copies() {
    find /mnt/backups/shop -mindepth 1 -maxdepth 1 -type d -name '2*' -printf '%f\n' | sort
}

# Makes another build of a program. The label of a build is a hash of its file.
change_build() {
    echo >>"$1"
}
