module margay.dev/internal

go 1.26.0

require margay.dev/wire v0.0.0

require (
	github.com/golang-jwt/jwt/v5 v5.4.0 // indirect
	github.com/klauspost/compress v1.21.0 // indirect
	github.com/quic-go/quic-go v0.67.0 // indirect
	go.yaml.in/yaml/v3 v3.0.6 // indirect
	golang.org/x/crypto v0.61.0 // indirect
	golang.org/x/net v0.65.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
)

replace margay.dev/wire => ../wire
