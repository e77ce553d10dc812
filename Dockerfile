# One small image with all tools. Without a command, a container runs raft-node, or replica-node if its environment has PEERS.
# The licences are below /usr/share/doc.
#
#   docker build -t netbelt .                       builds the tools, too
#   scripts/static.sh target/image && docker build --target prebuilt -t netbelt .      needs no registry
#
# The targets etcd and etcd-prebuilt take the place of etcd's image: see docs/etcd.md. The second one also needs
# `scripts/static.sh --etcd target/image-etcd`.

FROM scratch AS base
ENV PATH=/ DATA_DIR=/data
USER 65532:65532
VOLUME /data
CMD ["netbelt", "node"]

# As in etcd's image, the user is root, who owns the volumes, and a relative data directory is below /var/lib/etcd.
FROM scratch AS etcd-base
ENV PATH=/usr/local/bin:/bin:/ RAFT_NODES=127.0.0.1:2379
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]

# Before the first stage that needs a registry, because the classic builder runs all stages up to the target. It also runs this stage
# when target/image does not exist, and a pattern may match nothing if another source exists.
FROM base AS prebuilt
COPY --chown=65532:65532 LICENSE-MIT target/imag[e] /

FROM etcd-base AS etcd-prebuilt
COPY LICENSE-MIT target/imag[e] target/image-etc[d] /

FROM rust:1-bookworm AS build
WORKDIR /netbelt
# Only what the build reads, so that an edit of another file does not repeat it.
COPY Cargo.lock Cargo.toml LICENSE-* ./
COPY benches/write_load benches/write_load
COPY crates crates
COPY examples examples
COPY schemas schemas
COPY scripts/lib.sh scripts/rustc-wrapper.sh scripts/static.sh scripts/
COPY scripts/generate/notices.sh scripts/generate/
COPY src src
RUN scripts/static.sh /image

# Debian 12 has only etcdctl 3.4. The classic builder runs this stage for the default target too.
FROM debian:13-slim AS etcdctl
RUN apt-get update && apt-get install -y --no-install-recommends busybox-static etcd-client
COPY docker/etcd/*.sh /netbelt/docker/etcd/
COPY scripts/lib.sh scripts/static.sh /netbelt/scripts/
RUN /netbelt/scripts/static.sh --etcd /image
# This shell matches the image's glibc.
COPY --from=build /usr/bin/dash /image/bin/sh

FROM etcd-base AS etcd
COPY --from=build /image/ /
COPY --from=etcdctl /image/ /

FROM base
COPY --from=build --chown=65532:65532 /image/ /
