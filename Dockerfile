# syntax=docker/dockerfile:1

# The image contains a single static binary. It runs as uid 65532 and stores its data in /data.
# Build it from source with "make docker", or from a prebuilt bin/holdfast, which needs no base
# image, with "make docker-packed".

# BASE must provide the Go version in go.mod or newer.
ARG BASE=golang:1.26

FROM ${BASE} AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=dev
RUN CGO_ENABLED=0 go build -trimpath \
    -ldflags "-X github.com/holdfast/holdfast/internal/sys/buildinfo.version=${VERSION}" \
    -o /out/holdfast ./cmd/holdfast && \
    deploy/packages/licenses.sh >/out/THIRD_PARTY_LICENSES

# Everything except the build's output.
FROM scratch AS frame
COPY --chown=65532:65532 deploy/image/ /
COPY --chown=0:0 LICENSE /licenses/
ENV HOLDFAST_DIR=/data
USER 65532:65532
WORKDIR /data
VOLUME /data
EXPOSE 6379 26379 16379 9121
HEALTHCHECK --interval=5s --timeout=4s --start-period=30s --retries=3 CMD ["/holdfast", "healthcheck"]
ENTRYPOINT ["/holdfast"]

FROM frame AS packed
COPY --chown=0:0 bin/holdfast /holdfast
COPY --chown=0:0 bin/THIRD_PARTY_LICENSES /licenses/

FROM frame AS release
COPY --chown=0:0 --from=build /out/holdfast /holdfast
COPY --chown=0:0 --from=build /out/THIRD_PARTY_LICENSES /licenses/
