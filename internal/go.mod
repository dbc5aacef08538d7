module margay.dev/internal

go 1.27.0

require (
	golang.org/x/sync v0.25.0
	golang.org/x/sys v0.51.0
	golang.org/x/text v0.45.0
	margay.dev/wire v0.0.0
)

require (
	github.com/golang-jwt/jwt/v5 v5.5.0 // indirect
	github.com/klauspost/compress v1.21.1 // indirect
	go.yaml.in/yaml/v3 v3.0.6 // indirect
)

replace margay.dev/wire => ../wire
