// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"errors"
	"testing"

	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/router/hash"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// Release 0.7 stored a Kafka producer's key outside its home without a Scatter, as this test does. Only a
// shard that began below format version 4 is searched. The file has release 0.13's first batches at version 3.
func TestSurveyFindsKeysThatWereMisplacedWithoutAScatter(t *testing.T) {
	for _, misplaced := range []bool{false, true} {
		log := hosttest.Log(func(l *control.Log) { l.Shards, l.Partitioner = 2, control.PartitionerMurmur2 })
		f := openFront(t, log)
		f.rig.Install(log.ID, "testdata/untracked.hex")
		f.rig = hosttest.Start(t, f.rig.FS, f.rig.Plane)
		f.rig.Shard(log.ID, 0)
		f.rig.Shard(log.ID, 1)
		f.serve(func(c *ingress.Config) { c.KafkaEnabled = true })
		key := []byte("k")
		for (hash.Murmur2Shard(key, 2) != 0) != misplaced {
			key = append(key, 'k')
		}
		home := hash.Murmur2Shard(key, 2)
		listener, err := session.Greet(hosttest.Within(t), f.dial(), "listener", wire.FeatureKafkaProducers)
		if err != nil {
			t.Fatal(err)
		}
		f.want(listener, &wire.Auth{Token: "good"}, &wire.AuthOk{})
		builder := batch.NewBuilder(batch.Limits{})
		if err := builder.Add(batch.Record{Key: key, Value: []byte("v")}); err != nil {
			t.Fatal(err)
		}
		b, err := builder.Build(0, 0, batch.None)
		if err != nil {
			t.Fatal(err)
		}
		if err := listener.Call(&wire.Publish{Log: log.ID, Batch: b}, &wire.Published{}); err != nil {
			t.Fatal(err)
		}

		c, _ := f.client()
		l := f.lane(c)
		await.True(t, "the survey to end", func() bool {
			err = l.Call(&wire.Get{Log: log.ID, Shard: home, Keys: [][]byte{key}}, &wire.Got{})
			return !errors.Is(err, code.Opening)
		})
		if refused := errors.Is(err, code.Unsupported); refused != misplaced || (!refused && err != nil) {
			t.Errorf("misplaced %t: a read of the key's home returned %v", misplaced, err)
		}
	}
}
