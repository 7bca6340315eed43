# syntax=docker/dockerfile:1
# One node of Scribe Ledger. From the root of the source tree:
#
#   docker build -f packaging/docker/Dockerfile -t scribe-ledger .
#   docker run -p 127.0.0.1:8001:8001 -e SCRIBE_INSECURE=true \
#     -v scribe-data:/var/lib/scribe -v scribe-keys:/var/lib/scribe-keys scribe-ledger
#
# SCRIBE_INSECURE lets every program that reaches the port read and write everything: publish it to 127.0.0.1 alone. For
# other machines, give the node a certificate and the clients tokens (docs/access.md):
#
#   docker run --name ledger -p 8001:8001 -e SCRIBE_HTTP_TLS_CERT=auto -e SCRIBE_HTTP_ADVERTISE_ADDR=ledger.example:8001 \
#     -e HEALTH_URL=https://127.0.0.1:8001/health/live \
#     -v scribe-data:/var/lib/scribe -v scribe-keys:/var/lib/scribe-keys scribe-ledger
#   docker exec ledger scribe access add shop --write orders/ --read orders/ --url > shop.url
#
# Without either the node does not start, because inside a container it listens on every address.
#
# Keep the keys in a volume of their own and out of the backups of the data: a copy of both together can sign a second
# history. Every setting of scribe.toml is a variable, as its sample says.

ARG RUST_VERSION=1.100
ARG DEBIAN=bookworm

FROM rust:${RUST_VERSION}-slim-${DEBIAN} AS build
WORKDIR /src
COPY . .
# The caches are mounts, which no later step sees: the program is copied out in the same one. Line tables stay out of
# the image; a backtrace names functions.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --profile dist --locked -p scribe-ledger && \
    strip --strip-debug -o /scribe target/dist/scribe

FROM debian:${DEBIAN}-slim
# curl for the health check alone.
RUN apt-get update && \
    apt-get install -y --no-install-recommends ca-certificates curl && \
    rm -rf /var/lib/apt/lists/*
# A number of its own, so that files in a volume keep their owner from image to image.
RUN groupadd --system --gid 10001 scribe && \
    useradd --system --uid 10001 --gid scribe --no-create-home --shell /usr/sbin/nologin scribe && \
    install -d -m 0700 -o scribe -g scribe /var/lib/scribe /var/lib/scribe-keys
COPY --from=build /scribe /usr/local/bin/scribe

USER scribe
WORKDIR /var/lib/scribe
ENV SCRIBE_DATA_DIR=/var/lib/scribe \
    SCRIBE_KEY_DIR=/var/lib/scribe-keys \
    SCRIBE_HTTP_ADDR=0.0.0.0:8001
VOLUME ["/var/lib/scribe", "/var/lib/scribe-keys"]
# 8001 for clients, 9001 for the other nodes.
EXPOSE 8001 9001
# Alive, not ready: a node that waits for its majority must not be killed for it. With TLS on, set HEALTH_URL to the
# https address; the certificate is not checked, since it is made out to another name than this one.
HEALTHCHECK --interval=10s --timeout=3s --start-period=60s \
    CMD curl --fail --silent --show-error --insecure --output /dev/null "${HEALTH_URL:-http://127.0.0.1:8001/health/live}"
# Requests in flight are finished and leadership is handed over: run with --stop-timeout 60.
STOPSIGNAL SIGTERM
ENTRYPOINT ["scribe"]
CMD ["serve"]
