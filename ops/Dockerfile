# One mnemesh node with its own PostgreSQL. From the root of the repository:
#
#   docker build -f ops/Dockerfile -t mnemesh .
#   docker run --init --name mnemesh -v mnemesh:/data mnemesh
#   docker exec mnemesh mnemesh remember "Alice likes tea"
#
# The volume contains the keys and all memories. HTTP listens inside the container only; ops/compose.yaml
# shows a mesh, and docs/guides/operators/remote-access.md what other machines need.
# docs/reference/platforms.md has the build arguments.

FROM python:3.14-slim-trixie AS build
# hnswlib has no wheels, and the kernels of the search are compiled too.
# hadolint ignore=DL3008
RUN apt-get update \
    && apt-get install --yes --no-install-recommends g++ \
    && rm -rf /var/lib/apt/lists/*
RUN python -m venv /opt/mnemesh
ENV PATH=/opt/mnemesh/bin:$PATH PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1
WORKDIR /src
COPY constraints.txt ./
# hnswlib would compile for the processor of the build machine, and crash on an older one. The target
# here is the baseline of the platform: x86-64 with SSE2, or ARMv8-A. For faster searches on machines
# that all have AVX2, build with `--build-arg MARCH=x86-64-v3`.
ARG MARCH=
RUN HNSWLIB_NO_NATIVE=1 CPPFLAGS="${MARCH:+-march=$MARCH}" pip install --no-deps --requirement constraints.txt
COPY pyproject.toml hatch_build.py README.md ./
COPY storage storage
COPY erasure erasure
COPY gossip gossip
COPY mnemesh mnemesh
COPY node node
COPY ops/tools.txt ./
ARG MNEMESH_COMMIT=
# The extras of pyproject.toml, separated by commas. They get the versions that the tests use, but
# without the hashes, with which pip would refuse to install a folder.
ARG EXTRAS=onnx
RUN grep --no-filename --only-matching '^[^ ]*==[^ ]*' constraints.txt tools.txt > versions.txt \
    && pip install --constraint versions.txt ".${EXTRAS:+[$EXTRAS]}"

FROM python:3.14-slim-trixie
# The bundled pg_dump has no TLS, so backups of an external server need another one, which must be
# no older than that server. Debian has version 17; others come from PostgreSQL's own repository.
ARG PG_CLIENT=17
# hadolint ignore=DL3008
RUN apt-get update \
    && if [ "$PG_CLIENT" != 17 ]; then \
        apt-get install --yes --no-install-recommends postgresql-client-common \
        && /usr/share/postgresql-common/pgdg/apt.postgresql.org.sh -y; \
    fi \
    && apt-get install --yes --no-install-recommends "postgresql-client-$PG_CLIENT" \
    && rm -rf /var/lib/apt/lists/*
# PostgreSQL refuses root and a user id without a name.
RUN useradd --uid 10001 --user-group --no-create-home --home-dir /data --shell /usr/sbin/nologin mnemesh \
    && install --directory --owner=mnemesh --group=mnemesh --mode=0700 /data
COPY --from=build /opt/mnemesh /opt/mnemesh
ENV PATH=/opt/mnemesh/bin:$PATH MNEMESH_WORKSPACE=/data PYTHONUNBUFFERED=1
USER 10001:10001
WORKDIR /data
VOLUME /data
EXPOSE 3850 3851
STOPSIGNAL SIGTERM
HEALTHCHECK --start-period=60s --interval=10s --timeout=5s \
    CMD ["python", "-m", "node.process.health_check"]
CMD ["sh", "-c", "mnemesh init && exec mnemesh up"]
