module margay.dev/client

go 1.27.0

require (
	github.com/tidwall/btree v1.8.2
	go.uber.org/goleak v1.3.0
	golang.org/x/sync v0.25.0
	margay.dev/router v0.0.0
	margay.dev/wire v0.0.0
	pgregory.net/rapid v1.3.0
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/golang-jwt/jwt/v5 v5.5.0 // indirect
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/quic-go/quic-go v0.67.0 // indirect
	go.yaml.in/yaml/v3 v3.0.6 // indirect
	golang.org/x/crypto v0.62.0 // indirect
	golang.org/x/net v0.65.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
)

replace margay.dev/wire => ../wire

replace margay.dev/router => ../router
