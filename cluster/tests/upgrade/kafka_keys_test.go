// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/router/hash"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file covers what releases from 0.8 on store about the placement and the origin of records.

const (
	scatteredTopic = "scattered" // each key has its newest record outside its home
	grownStream    = "grown"     // had one shard, and has three
	mixedTopic     = "mixed"     // has the policy compact,delete and native records
	sharedCache    = "shared"    // a native cache that had a TTL when Kafka wrote to it

	movedShards, movedKeys = 3, 6
)

// wholeMillisecond is the timestamp of native records that could be taken for Kafka's.
var wholeMillisecond = time.Date(2020, time.January, 1, 0, 0, 0, 0, time.UTC)

// fillKeys returns the records of the two logs whose keys have moved.
func fillKeys(t *testing.T, s site) map[string][]string {
	t.Helper()
	k := kafkaClient(t, s, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	conn := s.connect(t)
	scatter(t, k)
	grow(t, s, conn)

	createTopic(t, k, mixedTopic, 1, map[string]string{"cleanup.policy": "compact,delete", "retention.ms": "3600000"})
	_, err := s.control(t).Logs(control.PresetCache).Create(within(t), control.DefaultTenant, control.DefaultNamespace,
		control.LogSpec{Name: sharedCache, TTL: new(control.Duration(time.Hour))})
	must(t, err)
	for _, log := range []string{mixedTopic, sharedCache} {
		native := client.Record{Key: []byte("native"), Value: []byte("n"), Timestamp: wholeMillisecond}
		_, err := conn.Publisher(log).Publish(within(t), native, client.NoTTL()) // or it would get the log's TTL
		must(t, err)
		must(t, k.ProduceSync(within(t), &kgo.Record{Topic: log, Key: []byte("kafka"), Value: []byte("k")}).FirstErr())
		setTTL(t, s, log, 0) // no TTL is long enough for a fixture
	}
	return read(t, conn, scatteredTopic, grownStream)
}

func setTTL(t *testing.T, s site, cache string, ttl time.Duration) {
	t.Helper()
	patch := control.LogPatch{TTL: new(control.Duration(ttl))}
	_, err := s.control(t).Logs(control.PresetCache).Update(within(t), control.DefaultTenant, control.DefaultNamespace, cache, 0, patch)
	must(t, err)
}

// scatter leaves the placement in a checkpoint of the first shard, and in an entry of the others.
func scatter(t *testing.T, k *kgo.Client) {
	t.Helper()
	createTopic(t, k, scatteredTopic, movedShards, map[string]string{"segment.bytes": "4096"})
	produce := func(r *kgo.Record) {
		r.Topic = scatteredTopic
		must(t, k.ProduceSync(within(t), r).FirstErr())
	}
	for shift, value := range []string{"old", "new"} {
		for i := range movedKeys {
			key := fmt.Append(nil, "key-", i)
			home := int(hash.Murmur2Shard(key, movedShards))
			produce(&kgo.Record{Partition: int32((home + shift) % movedShards), Key: key, Value: []byte(value)})
		}
	}
	produce(&kgo.Record{Headers: []kgo.RecordHeader{{Key: "filler", Value: []byte(filler)}}})
	produce(&kgo.Record{Value: []byte("last")})
}

func grow(t *testing.T, s site, conn *client.Client) {
	t.Helper()
	ctx, streams := within(t), s.control(t).Logs(control.PresetStream)
	publish := func(conn *client.Client, value string) {
		for i := range movedKeys {
			_, err := conn.Publisher(grownStream).Publish(ctx, client.Record{Key: fmt.Append(nil, "key-", i), Value: []byte(value)})
			must(t, err)
		}
	}
	_, err := streams.Create(ctx, control.DefaultTenant, control.DefaultNamespace, control.LogSpec{Name: grownStream})
	must(t, err)
	publish(conn, "old")
	_, err = streams.Update(ctx, control.DefaultTenant, control.DefaultNamespace, grownStream, 0, control.LogPatch{Shards: new(movedShards), MoveKeys: true})
	must(t, err)
	await.True(t, "the client to know the added shards", func() bool {
		offsets, err := conn.Offsets(ctx, grownStream)
		return err == nil && len(offsets) == movedShards
	})
	publish(conn, "new")
}

func values(t *testing.T, conn *client.Client, log string) map[string]string {
	t.Helper()
	all := map[string]string{}
	for e, err := range conn.Cache(log).List(within(t)) {
		must(t, err)
		all[e.Key] = string(e.Value)
	}
	return all
}

// movedKeysHold checks that a read by key asks every shard, and that conditions stay refused.
func movedKeysHold(t *testing.T, s site, want map[string][]string) {
	t.Helper()
	ctx, conn := within(t), s.connect(t)
	if got := read(t, conn, scatteredTopic, grownStream); !maps.EqualFunc(got, want, slices.Equal) || len(got) != 2*movedShards {
		t.Errorf("the logs with moved keys hold %q, want %q", got, want)
	}
	for _, log := range []string{scatteredTopic, grownStream} {
		cache := conn.Cache(log)
		for i := range movedKeys {
			if e, err := cache.Get(ctx, fmt.Sprint("key-", i)); err != nil || string(e.Value) != "new" {
				t.Errorf("key %d of %s is %q: %v", i, log, e.Value, err)
			}
		}
		if _, err := cache.Put(ctx, "absent", []byte("x"), client.IfVersion(0)); !errors.Is(err, client.ErrUnsupported) {
			t.Errorf("a condition in %s: %v, want a refusal", log, err)
		}
		_, err := cache.Put(ctx, "key-0", []byte("newer"))
		must(t, err)
		if got := values(t, conn, log); got["key-0"] != "newer" || len(got) != movedKeys {
			t.Errorf("after a put, %s holds %v", log, got)
		}
	}
}

// startRetention checks the logs that hold records of both origins, and gives them a short retention.
func startRetention(t *testing.T, s site) {
	t.Helper()
	conn := s.connect(t)
	for _, log := range []string{mixedTopic, sharedCache} {
		if got, want := values(t, conn, log), map[string]string{"native": "n", "kafka": "k"}; !maps.Equal(got, want) {
			t.Errorf("%s holds %v, want %v", log, got, want)
		}
		setTTL(t, s, log, time.Millisecond)
	}
}

func onlyKafkasRecordsExpire(t *testing.T, s site) {
	t.Helper()
	conn := s.connect(t)
	for _, log := range []string{mixedTopic, sharedCache} {
		// The native record is the older one, so the retention has reached it by then.
		await.Poll{Every: 50 * time.Millisecond}.True(t, "Kafka's record in "+log+" to expire", func() bool { return values(t, conn, log)["kafka"] == "" })
		if got := values(t, conn, log); got["native"] != "n" {
			t.Errorf("the retention of %s has expired the native record", log)
		}
	}
}
