# An image with the static command. It runs one member, and other images copy /dust from it. Nothing is pulled to build
# it. In the top folder of the repository:
#
#     ./tools/package static
#     tools/dev/packaging/deploy/prepare-image
#     docker build -f tools/dev/packaging/deploy/Dockerfile -t dust -t dust:local .
#
# To build for Arm on another machine, add aarch64 to the first line, and --platform linux/arm64
# --build-arg TARGETARCH=arm64 to the last. See docs/containers.md.
FROM scratch
# Docker without BuildKit leaves this empty.
ARG TARGETARCH
ADD dist/image/${TARGETARCH:-native}.tar /
# /data is the one place that is writable if the root is read-only.
ENV PATH=/usr/local/bin TMPDIR=/data
USER 65532:65532
VOLUME /data
EXPOSE 4001
HEALTHCHECK --interval=5s --timeout=3s CMD ["dust", "ready", "/data/app.db"]
ENTRYPOINT ["dust"]
CMD ["serve", "/data/app.db"]
