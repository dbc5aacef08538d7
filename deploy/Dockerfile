# Build from the repository's root: docker build -f deploy/Dockerfile -t margay:dev .
FROM --platform=$BUILDPLATFORM golang:1.27 AS build
ARG TARGETARCH
ARG COMMIT
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/go/pkg/mod --mount=type=cache,target=/root/.cache/go-build \
    CGO_ENABLED=0 GOARCH=$TARGETARCH \
    go build -trimpath -ldflags "-s -X main.commit=$COMMIT" -o /margay ./cmd/margay && \
    mkdir /doc && cp LICENSE /doc && \
    CGO_ENABLED=0 go run -trimpath ./cmd/internal/notices /margay > /doc/THIRD_PARTY_NOTICES
# The license of the public roots. Only a base image derived from Debian has this file.
RUN file=/usr/share/doc/ca-certificates/copyright; [ ! -e $file ] || cp $file /doc/ca-certificates.copyright
RUN mkdir /empty

FROM scratch
COPY --from=build /margay /usr/local/bin/margay
COPY --from=build /doc /usr/share/doc/margay
# Public roots, for Postgres servers and OpenID Connect issuers.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
# A new Docker volume takes the owner of the directory that it is mounted on.
COPY --from=build --chown=65532:65532 /empty /var/lib/margay
COPY --from=build --chown=65532:65532 /empty /var/lib/margay-ca
COPY --from=build --chown=65532:65532 /empty /var/lib/margay-peers
COPY --from=build --chown=65532:65532 /empty /tmp
ENV PATH=/usr/local/bin HOME=/var/lib/margay MARGAY_DATA=/var/lib/margay/data
USER 65532:65532
EXPOSE 7420/udp 7420/tcp 7421/tcp
ENTRYPOINT ["margay"]
CMD ["serve", "--listen=0.0.0.0:7420", "--http=0.0.0.0:7421"]
