module margay.dev/kafka/internal/explore

go 1.27.0

require (
	margay.dev/broker v0.0.0
	margay.dev/cluster v0.0.0
	margay.dev/kafka v0.0.0
	margay.dev/wire v0.0.0
)

require (
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/klauspost/compress v1.21.1 // indirect
	github.com/netresearch/go-cron v0.15.1 // indirect
	github.com/tidwall/btree v1.8.2 // indirect
	margay.dev/storage v0.0.0 // indirect
)

replace margay.dev/wire => ../../../wire

replace margay.dev/router => ../../../router

replace margay.dev/storage => ../../../storage

replace margay.dev/client => ../../../client

replace margay.dev/broker => ../../../broker

replace margay.dev/controlplane => ../../../controlplane

replace margay.dev/kafka => ../..

replace margay.dev/node => ../../../node

replace margay.dev/cluster => ../../../cluster

replace margay.dev/internal => ../../../internal
