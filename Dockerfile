# A two-stage image that runs Quarry as an unprivileged user. It builds with BuildKit and with the
# classic builder. The base images are arguments, so that local images can replace them offline.
ARG BUILDER_IMAGE=rust:1-bookworm
# The newer its C library, the more Linux machines can put their own binary on it (deploy/image).
ARG RUNTIME_IMAGE=debian:trixie-slim

FROM ${BUILDER_IMAGE} AS builder
# The label lets `docker image prune --filter` remove this stage.
LABEL quarry.stage=builder

# RocksDB needs a C++ compiler, and its bindings libclang with Clang's own headers.
RUN if command -v c++ && ls /usr/lib/llvm-*/lib/libclang*.so* /usr/lib/llvm-*/lib/clang/*/include/stddef.h; \
    then echo "C++ compiler and libclang are in the base image"; \
    else apt-get update && apt-get install -y --no-install-recommends g++ libclang-dev && rm -rf /var/lib/apt/lists/*; \
    fi

# RocksDB and the other dependencies are built in a layer of their own, from the manifests and empty
# crates, so that a source change does not rebuild them. Every declared bench needs a file.
WORKDIR /build
ENV ROCKSDB_FROM_SOURCE=1
COPY Cargo.toml Cargo.lock ./
COPY src/core/Cargo.toml src/core/
COPY src/chain/Cargo.toml src/chain/
COPY src/http/Cargo.toml src/http/
COPY src/mempool/Cargo.toml src/mempool/
COPY src/network/Cargo.toml src/network/
COPY src/miner/Cargo.toml src/miner/
COPY src/wallet/Cargo.toml src/wallet/
COPY src/rpc/Cargo.toml src/rpc/
COPY src/explorer/Cargo.toml src/explorer/
COPY src/node/Cargo.toml src/node/
COPY src/sim/Cargo.toml src/sim/
COPY src/pages/Cargo.toml src/pages/
COPY src/lab/Cargo.toml src/lab/
COPY src/playground/Cargo.toml src/playground/
COPY fuzz/Cargo.toml fuzz/
COPY tests/support/Cargo.toml tests/support/
COPY deploy/rocksdb deploy/
RUN mkdir benches && for crate in src/*/; do echo '//! Empty.' > "$crate/lib.rs"; done \
    && printf '%s\n' '//! Empty.' 'fn main() {}' | tee src/main.rs src/network/build.rs > build.rs \
    && for bench in $(sed -n '/^\[\[bench]]/,/^name/s/^name *= *"\(.*\)"/\1/p' Cargo.toml); do \
         echo 'fn main() {}' > "benches/$bench.rs"; \
       done \
    && deploy/rocksdb --run cargo build --release --locked

# Cargo compares modification times, and a copied file may be older than the empty crate's build.
COPY . .
# The build context has no .git. This argument follows the dependencies, so that it does not rebuild them.
ARG QUARRY_COMMIT
RUN find build.rs proto src -exec touch {} + \
    && if [ -z "${QUARRY_COMMIT:-}" ]; then unset QUARRY_COMMIT; fi \
    && deploy/rocksdb --run cargo build --release --locked \
    && install -D -s "${CARGO_TARGET_DIR:-target}/release/quarry" /out/quarry \
    && deploy/notices /out/doc \
    && cp LICENSE-MIT LICENSE-APACHE /out/doc/

# deploy/image builds this stage alone, and supplies /out.
FROM ${RUNTIME_IMAGE}
RUN if ls /usr/lib/*/libstdc++.so.6; \
    then echo "the C++ library is in the base image"; \
    else apt-get update && apt-get install -y --no-install-recommends libstdc++6 && rm -rf /var/lib/apt/lists/*; \
    fi \
    && useradd --uid 10001 --create-home --shell /usr/sbin/nologin quarry \
    && install -d -o quarry -g quarry -m 0700 /data
COPY deploy/replica /usr/local/bin/quarry-replica
COPY deploy/dashboard /usr/local/bin/quarry-dashboard
COPY deploy/host-names /usr/local/bin/quarry-host-names
COPY deploy/lab.toml /etc/quarry/lab.toml
COPY --from=builder /out/doc /usr/share/doc/quarry
# COPY keeps the modes that the checkout's umask gave the files.
RUN chmod 755 /usr/local/bin/quarry-* && chmod -R u=rwX,go=rX /etc/quarry /usr/share/doc/quarry
COPY --from=builder /out/quarry /usr/local/bin/quarry

# P2P, RPC and explorer. By default the last two listen only on the container's loopback.
EXPOSE 7667/tcp 7667/udp 7668/tcp 7669/tcp
ENV QUARRY_DATADIR=/data QUARRY_CONTAINER=1
VOLUME /data
# A number, because Kubernetes cannot check runAsNonRoot against a name.
USER 10001
WORKDIR /home/quarry
# The container runs either a node or a lab.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s --retries=3 \
    CMD quarry health || quarry network status > /dev/null 2>&1
ENTRYPOINT ["quarry"]
CMD ["up"]
