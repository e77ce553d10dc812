# One small image with all tools. Without a command, a container runs raft-node, or replica-node if its environment has PEERS.
# The licences are below /usr/share/doc.
#
#   docker build -t netbelt .                       builds the tools, too
#   scripts/static.sh target/image && docker build --target prebuilt -t netbelt .      needs no registry

FROM scratch AS base
# With INSECURE and PORT, a node listens on all addresses of its container, because other containers cannot reach its loopback. Ports
# that are not published are reachable only from the networks of the container. With a key file, the node serves only holders of the key.
ENV PATH=/ DATA_DIR=/data INSECURE=unless-key
USER 65532:65532
VOLUME /data
CMD ["netbelt", "node"]

# Before the first stage that needs a registry, because the classic builder runs all stages up to the target. It also runs this stage
# when target/image does not exist, and a pattern may match nothing if another source exists.
FROM base AS prebuilt
COPY --chown=65532:65532 LICENSE-MIT target/imag[e] /

FROM rust:1-bookworm AS build
WORKDIR /netbelt
COPY . .
RUN scripts/static.sh /image

FROM base
COPY --from=build --chown=65532:65532 /image/ /
