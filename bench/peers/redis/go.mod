module margay.dev/bench/peers/redis

go 1.27.0

require (
	github.com/redis/rueidis v1.0.80
	margay.dev/bench/peers/peer v0.0.0
	margay.dev/cluster v0.0.0
)

require (
	github.com/HdrHistogram/hdrhistogram-go v1.4.0 // indirect
	golang.org/x/sys v0.51.0 // indirect
)

replace margay.dev/wire => ../../../wire

replace margay.dev/router => ../../../router

replace margay.dev/storage => ../../../storage

replace margay.dev/client => ../../../client

replace margay.dev/broker => ../../../broker

replace margay.dev/controlplane => ../../../controlplane

replace margay.dev/cluster => ../../../cluster

replace margay.dev/bench/peers/peer => ../peer

replace margay.dev/node => ../../../node

replace margay.dev/kafka => ../../../kafka

replace margay.dev/schemas => ../../../schemas

replace margay.dev/internal => ../../../internal
