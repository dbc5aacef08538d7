// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"testing"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/router/hash"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session/sessiontest"
)

// A listener sends no Scatter if an earlier token of its connection has, so the broker checks each batch.
func TestKafkaProducerOfSomeKeysCannotMisplaceOne(t *testing.T) {
	const key, shards = "device/d1/heat", 2
	f := startWith(t, hosttest.Log(func(l *control.Log) { l.Shards, l.Partitioner = shards, control.PartitionerMurmur2 }), withGrants)
	l := f.lane(f.dial())
	features := sessiontest.Features | wire.FeatureKafkaProducers
	f.want(l, &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: features}, &wire.HelloOk{})
	f.want(l, &wire.Auth{Token: device}, &wire.AuthOk{})
	home := hash.Murmur2Shard([]byte(key), shards)
	f.wantRefusal(l, &wire.Publish{Log: f.log.ID, Shard: 1 - home, Batch: keyedBatch(t, 0, key, "1")}, code.PermissionDenied)
	f.want(l, &wire.Publish{Log: f.log.ID, Shard: home, Batch: keyedBatch(t, 0, key, "1")}, &wire.Published{})
}
