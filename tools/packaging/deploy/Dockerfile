# An image that runs one member. Build it in the top folder of the repository:
#
#     docker build -f tools/packaging/deploy/Dockerfile -t dust:local .
#
# See "Deploying" in docs/operations.md.
FROM debian:12-slim AS build
RUN apt-get update && apt-get install -y --no-install-recommends gcc libc6-dev pkg-config meson ninja-build \
    libsqlite3-dev libraft-dev libuv1-dev libnanomsg-dev libseccomp-dev libsodium-dev libxxhash-dev \
    libmicrohttpd-dev libgnutls28-dev libjson-c-dev zlib1g-dev libcurl4-openssl-dev libzstd-dev
COPY . /src
RUN meson setup /build /src --prefix=/usr/local --libdir=lib -Dhttp=enabled -Darchive=enabled -Dtests=false \
    -Dbench=false && meson install -C /build --destdir /stage

FROM debian:12-slim
RUN apt-get update && apt-get install -y --no-install-recommends \
    libsqlite3-0 libraft2 libuv1 libnanomsg5 libseccomp2 libsodium23 libxxhash0 libmicrohttpd12 libgnutls30 libjson-c5 zlib1g \
    libcurl4 libzstd1 ca-certificates && rm -rf /var/lib/apt/lists/*
COPY --from=build /stage/usr/local/bin /usr/local/bin
COPY --from=build /stage/usr/local/lib /usr/local/lib
RUN ldconfig
VOLUME /data
EXPOSE 4001
HEALTHCHECK --interval=5s --timeout=3s CMD ["dust", "ready", "/data/app.db"]
ENTRYPOINT ["dust"]
CMD ["serve", "/data/app.db"]
