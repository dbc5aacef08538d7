module margay.dev/wire

go 1.27.0

require (
	github.com/cespare/xxhash/v2 v2.3.0
	github.com/golang-jwt/jwt/v5 v5.5.0
	github.com/klauspost/compress v1.21.1
	github.com/quic-go/quic-go v0.67.0
	go.uber.org/goleak v1.3.0
	go.yaml.in/yaml/v3 v3.0.6
	golang.org/x/net v0.65.0
	golang.org/x/sys v0.51.0
	pgregory.net/rapid v1.3.0
)

require (
	go.uber.org/mock v0.6.0 // indirect
	golang.org/x/crypto v0.62.0 // indirect
)
