# Gitea on replicated data, for compose.yaml here and for ../statefulset.yaml. It needs dust's image (../Dockerfile).
ARG GITEA_IMAGE=gitea/gitea:1.25-rootless
FROM $GITEA_IMAGE

COPY --from=dust /dust /usr/local/bin/dust
ENTRYPOINT ["dust", "run", "--data", "/data", "--"]
HEALTHCHECK CMD ["dust", "ready", "/data"]

# A new volume gets the owner of the folder that it covers.
COPY --from=dust --chown=1000:1000 /data /data
COPY app.ini /etc/gitea.ini
ENV GITEA_WORK_DIR=/data GITEA_CUSTOM=/data/custom HOME=/data TMPDIR=/tmp
ENV DUST_FILES_EXCLUDE=/data/queues:/data/log:/data/gitea/tmp:/data/gitea/indexers
CMD ["gitea", "--config", "/etc/gitea.ini", "web"]
