# The shop on the three machines, installed as deploy/README.md says.
source tests/real-deploy/lib/machines.sh
source tests/real-deploy/lib/pages.sh
source tests/real-deploy/lib/shop.sh

export CASTY_URL=http://node-1.example.org:9001
for n in 1 2 3; do
    apis[n]="http://node-$n.example.org:8080"
done

# `property NUMBER NAME [UNIT]` prints a property of a unit, by default of `shop`.
property() {
    on "$1" systemctl show --value --property "$2" "${3:-shop}"
}

# `is NUMBER NAME VALUE [UNIT]` compares such a property.
is() {
    prints "^$3$" property "$1" "$2" "${4:-shop}"
}

all_active() {
    is 1 ActiveState active && is 2 ActiveState active && is 3 ActiveState active
}

on_all() {
    on 1 "$@" && on 2 "$@" && on 3 "$@"
}

stop_all() {
    on_all systemctl stop --no-block shop && on_all systemctl stop shop
}

start_all() {
    on_all systemctl start --no-block shop
}

restart_all() {
    follow . docs/runbooks/deploy-and-roll-back.md "Restart all nodes"
}

set_key() {
    on "$1" "sed -i '1a $2' /etc/shop/shop.toml"
}

prepare_machines() {
    need "the secrets are created" follow . deploy/README.md Secrets
    make_machines
}

install_node() {
    follow "node-$1" deploy/README.md systemd 1 || return
    on "$1" "sed -i -E '/^(node_id|advertise)/s/node-1/node-$1/; s/zone-1/zone-$1/' /etc/shop/shop.toml"
    # A busy machine delays the heartbeats of programs that are not optimised.
    set_key "$1" 'election_timeout = "1.5s"'
    set_key "$1" 'link_timeout = "6s"'
    follow "node-$1" deploy/README.md systemd 2
}

# Installs these nodes, and waits for the cluster.
complete_cluster() {
    local n
    for n in "$@"; do
        need "the commands of the README work on machine $n" install_node "$n"
    done
    need "all three units become active" within 90 all_active
    need "the status is ok" healthy
}

has_tried() {
    is "$1" SubState '(auto-restart|failed)' "$2" || is "$1" Job '' "$2"
}

# `run_job NUMBER UNIT` makes one attempt of a nightly job. `systemctl start` would also wait for the later attempts.
run_job() {
    local result
    on "$1" "systemctl reset-failed $2; systemctl start --no-block $2" || return
    within 90 has_tried "$@" || return
    result="$(property "$1" Result "$2")"
    on "$1" "systemctl stop $2; journalctl --lines 10 --unit $2"
    [ "$result" = success ]
}

switch_to_https() {
    local n
    stop_all
    follow . deploy/README.md "HTTPS with systemd" 1 || return
    for n in 1 2 3; do
        tar --create deploy/certs/{ca.pem,"node-$n".*} | on "$n" tar --extract
        follow "node-$n" deploy/README.md "HTTPS with systemd" 2 || return
    done
    call_with_https
    healthy
}

show_logs() {
    local n
    for n in 1 2 3; do
        on "$n" "journalctl --lines 300 --unit 'shop*'"
    done
}
