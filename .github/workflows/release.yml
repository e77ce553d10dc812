# For a tag vVERSION, publishes the packages, both images and the checksums. Each architecture is built and tried on its own runner.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

env:
  REGISTRY: ${{ vars.REGISTRY }} # the host of the forge's container registry

defaults:
  run:
    shell: bash

jobs:
  packages:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 150
    container:
      # The packages need the glibc of this image.
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
      - run: chown -R root . # git rejects another user's checkout
      - run: ': "${REGISTRY:?set this variable of the repository}"'
      - name: The tag names the version, and the changelog is complete
        run: |
          grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
          grep -Fx "## ${GITHUB_REF_NAME#v}" CHANGELOG.md
      - run: apt-get update && apt-get install -y --no-install-recommends etcd-client iproute2 jq lintian
      - run: rustup target add wasm32-unknown-unknown && rustup component add llvm-tools
      - run: scripts/release.sh && test -x target/trained/netbelt
      - run: scripts/checks/report.sh --allow .ci/skips tests/packages.sh target/packages
      - uses: actions/upload-artifact@v4
        with:
          name: packages-${{ runner.arch }}
          path: target/packages

  images:
    needs: packages
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 20
    # Debian 12 has only etcdctl 3.4. The runner shares its Docker engine with this container.
    container: rust:1.100-trixie
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          name: packages-${{ runner.arch }}
          path: target/packages
      - run: apt-get update && apt-get install -y --no-install-recommends busybox-static docker-buildx docker-cli etcd-client
      - run: scripts/release-images.sh
      - uses: actions/upload-artifact@v4
        with:
          name: release-${{ runner.arch }}
          path: target/packages

  publish:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    env:
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/download-artifact@v5
        with:
          pattern: release-*
          path: built
      - name: Collect the files
        run: |
          mkdir files
          for dir in built/*; do
            (cd "$dir" && sha256sum --check --strict SHA256SUMS)
            cp "$dir"/netbelt* files
          done
          cd files
          sha256sum netbelt* >SHA256SUMS
      - name: Only the highest version without a suffix is the latest
        run: |
          highest=$(git ls-remote --tags --refs origin | sed -nE 's|.*refs/tags/(v[0-9.]+)$|\1|p' | sort -V | tail -n 1)
          if [[ $GITHUB_REF_NAME == "$highest" ]]; then echo LATEST=true; fi >>"$GITHUB_ENV"
          if [[ $GITHUB_REF_NAME == *-* ]]; then echo PRERELEASE=true; fi >>"$GITHUB_ENV"
      - name: Push the images to the repository's registry
        run: |
          version=${GITHUB_REF_NAME#v}
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$GH_TOKEN"
          for archive in files/*-images.tar.gz; do docker load --input "$archive"; done
          for suffix in '' -etcd; do
            image=$REGISTRY/${GITHUB_REPOSITORY,,}$suffix
            for tag in "$version"-{x86_64,aarch64}; do
              docker tag "netbelt$suffix:$tag" "$image:$tag"
              docker push "$image:$tag"
            done
            docker buildx imagetools create --tag "$image:$version" ${LATEST:+--tag "$image:latest"} "$image:$version"-{x86_64,aarch64}
            echo "    docker pull $image:$version" >>notes.md
          done
      - name: Publish the release
        run: |
          pages=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME
          printf '\n[Changes and upgrade steps](%s)\n' "$pages/CHANGELOG.md" >>notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "netbelt ${GITHUB_REF_NAME#v}" --notes-file notes.md \
            --latest="${LATEST:-false}" --prerelease="${PRERELEASE:-false}" files/*
