# The image contains only the static binary, its third-party notices and an empty data directory. "make image"
# puts them into the build context.
FROM scratch
COPY holdfast THIRD-PARTY-NOTICES.txt /
# A new volume inherits its owner from the image's directory at the mount point.
COPY --chown=65532:65532 data /var/lib/holdfast
USER 65532:65532
# The root directory comes last, so that a command in a message, such as "holdfast member add n4", works as printed.
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/
# A node listens on these addresses only with TLS, or with --insecure.
ENV HOLDFAST_DATA_DIR=/var/lib/holdfast \
    HOLDFAST_CLIENT_ADDR=:7420 \
    HOLDFAST_PEER_ADDR=:7421 \
    HOLDFAST_ADMIN_ADDR=:7422
VOLUME /var/lib/holdfast
EXPOSE 7420 7421 7422
# Checks liveness, not readiness: a node must not be restarted because it has no quorum.
HEALTHCHECK --interval=5s --timeout=5s --start-period=30s --retries=3 CMD ["/holdfast", "healthcheck"]
ENTRYPOINT ["/holdfast"]
CMD ["serve"]
