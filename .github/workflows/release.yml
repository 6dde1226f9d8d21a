# Publishes a version when its tag is pushed. It needs:
# - the repository variable REGISTRY, an OCI registry and namespace (as in registry.example.com/team), and the secrets
#   REGISTRY_USER and REGISTRY_TOKEN;
# - an environment named `release`, which PyPI trusts as the publisher of `stevedore-load`.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml
    with:
      extended: true

  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      RUST_VERSION: 1.100.1
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install "$RUST_VERSION" --profile minimal && rustup default "$RUST_VERSION"
      # A binary can need the glibc that it was linked with. Debian 11 has 2.31; the runner's is too new for RHEL 9.
      - name: Build for Linux
        if: runner.os == 'Linux'
        run: |
          docker run --rm --user "$(id -u):$(id -g)" --volume "$PWD:/source" --workdir /source \
            --volume "$(rustc --print sysroot):/rust:ro" --env RUSTC=/rust/bin/rustc --env CARGO_HOME=/tmp/cargo \
            buildpack-deps:bullseye /rust/bin/cargo build --release --locked
      - name: Build for macOS
        if: runner.os == 'macOS'
        run: cargo build --release --locked
      - uses: actions/setup-python@v7
        with:
          python-version: "3.11"
      - run: STEVEDORE_PORTABLE=1 deploy/release target/release/stevedore
      - run: target/release/stevedore quickstart --data-dir "$RUNNER_TEMP/quickstart"
      - name: Start the binary on Amazon Linux 2023 and RHEL 9
        if: runner.os == 'Linux'
        run: |
          for system in amazonlinux:2023 redhat/ubi9; do
            docker run --rm --volume "$PWD/target/release/stevedore:/stevedore:ro" "$system" /stevedore --version
          done
      # The publish job makes these for all platforms.
      - run: rm target/dist/SHA256SUMS target/dist/install.sh
      - uses: actions/upload-artifact@v7
        with:
          name: packages-${{ matrix.runner }}
          path: target/dist

  publish:
    needs: [ci, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    environment: release
    permissions:
      contents: write
      id-token: write
    env:
      REGISTRY: ${{ vars.REGISTRY }}
      IMAGE: ${{ vars.REGISTRY }}/stevedore
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: packages-*
          merge-multiple: true
          path: target/dist
      - name: Check that the tag is the version, and take its notes from the changelog
        run: |
          version="${GITHUB_REF_NAME#v}"
          grep -Fx "version = \"$version\"" Cargo.toml
          grep -Fx "version: $version" deploy/helm/stevedore/Chart.yaml
          grep -Fx "appVersion: $version" deploy/helm/stevedore/Chart.yaml
          awk -v version="$version" '/^## / { inside = $2 == version && !/unreleased/; next } inside' CHANGELOG.md >notes.md
          test -s notes.md
      - uses: azure/setup-helm@v4
      - uses: docker/setup-qemu-action@v3
      - name: Package the chart
        run: |
          deploy/release-chart "$IMAGE" "$RUNNER_TEMP/chart"
          helm package "$RUNNER_TEMP/chart" --destination target/dist
      - name: Checksums
        working-directory: target/dist
        run: cp ../../deploy/install.sh . && sha256sum stevedore* install.sh >SHA256SUMS
      - name: Sign in to the registry
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_TOKEN: ${{ secrets.REGISTRY_TOKEN }}
        run: |
          host="${REGISTRY:?set the repository variable REGISTRY}" && host="${host%%/*}"
          docker login "$host" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"
          helm registry login "$host" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"
      - name: Image for both architectures, from the binaries in the archives
        run: |
          image="$IMAGE:${GITHUB_REF_NAME#v}"
          for pair in amd64:x86_64 arm64:aarch64; do
            arch="${pair%:*}"
            mkdir "context-$arch"
            tar -xzf target/dist/stevedore-*-"${pair#*:}"-linux.tar.gz -C "context-$arch" --strip-components 1
            docker build --platform "linux/$arch" --tag "$image-$arch" --file deploy/docker/Dockerfile \
              --build-arg PROGRAM=stevedore "context-$arch"
            docker run --rm --platform "linux/$arch" "$image-$arch" --version
          done
          docker push "$image-amd64"
          docker push "$image-arm64"
          docker buildx imagetools create --tag "$image" "$image-amd64" "$image-arm64"
      - name: Chart
        run: helm push target/dist/stevedore-*.tgz "oci://$REGISTRY/charts"
      - run: mkdir wheels && cp target/dist/*.whl wheels
      - name: Wheels
        uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: wheels
      - name: Archives, Debian packages and checksums
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --verify-tag --notes-file notes.md target/dist/*
