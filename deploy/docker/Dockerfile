# In the root of the repository: docker build --file deploy/docker/Dockerfile --tag shop .
FROM rust:1.100.1-bookworm AS build
WORKDIR /source
COPY . .
# Two builds, so that the shop does not get the features of the command line tool.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/source/target \
    cargo build --locked --release --package shop --features casty/s3 --bin shop \
    && cargo build --locked --release --package casty --features cli --bin casty \
    && install --strip target/release/shop target/release/casty /usr/local/bin/

FROM debian:bookworm-slim
# curl is for the health check of Compose. New volumes get the owner of these folders.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends curl \
    && rm -rf /var/lib/apt/lists/* \
    && install --directory --owner 10001 --group 10001 /var/lib/shop /var/backups/shop /mnt/archive/shop
COPY --from=build /usr/local/bin/shop /usr/local/bin/casty /usr/local/bin/
USER 10001:10001
ENV CASTY_URL=http://127.0.0.1:9001
EXPOSE 8001 8080 9001
CMD ["shop", "node"]
