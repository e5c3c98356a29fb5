# Adds the holdfast command to an application's image. The binary is static, so any base image will do.
ARG HOLDFAST_IMAGE=holdfast:latest
ARG APPLICATION_IMAGE
FROM ${HOLDFAST_IMAGE} AS holdfast
FROM ${APPLICATION_IMAGE}
COPY --from=holdfast /holdfast /usr/local/bin/holdfast
