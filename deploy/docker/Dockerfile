# The Stevedore image: the binary, its shared libraries and the public CA certificates.
#
#   docker build -t stevedore -f deploy/docker/Dockerfile .
#
# For development, --build-arg PROFILE=dev builds faster but produces a slower binary.
#
# The steps are the same for amd64 and arm64; prefer a native build. Only amd64 is tested.
#
# Without an image registry: build the binary first, and use an image of the same system that has a shell, ldd and
# ca-certificates. The context is then a directory that contains the binary.
#
#   debootstrap --variant=minbase --include=ca-certificates bookworm base
#   tar -C base -c . | podman import - debian
#   podman build -t stevedore -f deploy/docker/Dockerfile --build-arg BUILD_IMAGE=debian --build-arg PROGRAM=stevedore directory

ARG BUILD_IMAGE=rust:1-bookworm

FROM ${BUILD_IMAGE} AS build
# A prebuilt binary in the context. If empty, the binary is built.
ARG PROGRAM=
# The Cargo profile: release or dev.
ARG PROFILE=release
WORKDIR /source
COPY . .
RUN if [ -z "$PROGRAM" ]; then \
        CARGO_INCREMENTAL=0 cargo build --locked --profile "$PROFILE" \
            --config "profile.$PROFILE.debug=false" --config "profile.$PROFILE.strip='symbols'"; \
    fi
# Libraries keep their paths, where the loader looks for them.
RUN set -eu; \
    program="${PROGRAM:-$(echo target/*/stevedore)}"; \
    mkdir -p /image/usr/bin /image/etc/ssl/certs /image/tmp /data/stevedore; \
    cp "$program" /image/usr/bin/stevedore; \
    for library in $(ldd "$program" | grep -o '/[^ ]*'); do \
        mkdir -p "/image${library%/*}"; \
        cp -L "$library" "/image$library"; \
    done; \
    cp -L /etc/ssl/certs/ca-certificates.crt /image/etc/ssl/certs/; \
    echo 'hosts: files dns' >/image/etc/nsswitch.conf; \
    echo 'stevedore:x:65532:65532::/var/lib/stevedore:/' >/image/etc/passwd; \
    echo 'stevedore:x:65532:' >/image/etc/group; \
    chmod 1777 /image/tmp

FROM scratch
COPY --from=build /image/ /
# The data directory. With a volume there, the root file system can be read-only.
COPY --from=build --chown=65532:65532 /data/ /var/lib/
USER 65532:65532
ENV PATH=/usr/bin
EXPOSE 8900 8901 8902 8903
ENTRYPOINT ["/usr/bin/stevedore"]
