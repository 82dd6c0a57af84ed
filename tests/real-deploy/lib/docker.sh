# A Docker engine without a registry, and the containers of the shop. The first argument of most functions is the number of a node.

start_docker() {
    dockerd --data-root /disk/docker --dns 10.77.0.1 --exec-opt native.cgroupdriver=cgroupfs --log-level error &
    within 90 docker version
}

# Changes the Dockerfile so that it needs no network. The base image has curl already, and the first stage takes the programs as they are.
prepare_image() {
    local last_stage
    last_stage="$(sed -n '/^FROM debian:bookworm-slim$/,$p' deploy/docker/Dockerfile | sed -E 's/apt-get [^\\]*/true /')"
    cat >deploy/docker/Dockerfile <<DOCKERFILE
FROM scratch AS build
COPY programs/shop programs/casty /usr/local/bin/
$last_stage
# A busy machine delays the heartbeats of programs that are not optimised.
ENV CASTY_ELECTION_TIMEOUT=1.5s CASTY_LINK_TIMEOUT=6s
DOCKERFILE
    docker import --change "ENV PATH=$PATH" /slim.tar debian:bookworm-slim
}

compose() {
    timeout 200 docker compose --file deploy/docker/compose.yaml "$@"
}

# `inspect NUMBER TEMPLATE` prints facts about the container of a node.
inspect() {
    docker inspect --format "$2" "$(compose ps --all --quiet "node-$1")"
}

# `all_have TEMPLATE VALUE` compares a fact of the first three nodes.
all_have() {
    local n
    for n in 1 2 3; do
        prints "^$2$" inspect "$n" "$1" || return
    done
}

image_id() {
    docker image inspect --format '{{.Id}}' shop
}

# Prints the address and the name of each node, the lowest address first.
addresses() {
    local n
    for n in 1 2 3; do
        inspect "$n" "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}} node-$n"
    done | sort --version-sort
}

show_logs() {
    compose logs --tail 200
}
