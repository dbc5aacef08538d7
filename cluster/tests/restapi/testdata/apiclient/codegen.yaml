package: main
output: generated.go
generate:
  models: true
  client: true
