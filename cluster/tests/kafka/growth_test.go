// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/local"
	"margay.dev/router/hash"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func growRequest(topic string, count int32) *kmsg.CreatePartitionsRequest {
	r := kmsg.NewPtrCreatePartitionsRequest()
	r.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: count}}
	return r
}

func (s *server) createPartitions(r *kmsg.CreatePartitionsRequest) int16 {
	s.tb.Helper()
	response, err := r.RequestWith(within(s.tb), s.franz())
	must(s.tb, err)
	return response.Topics[0].ErrorCode
}

func TestCreatePartitions(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.createTopic("compacted", 1, "cleanup.policy", "compact")
	assigned, validated := growRequest("t", 2), growRequest("t", 9)
	assigned.Topics[0].Assignment = []kmsg.CreatePartitionsRequestTopicAssignment{{Replicas: []int32{1}}}
	validated.ValidateOnly = true
	expectCode(t, "as many", s.createPartitions(growRequest("t", 1)), kerr.InvalidPartitions)
	expectCode(t, "too many", s.createPartitions(growRequest("t", control.MaxShards+1)), kerr.InvalidPartitions)
	expectCode(t, "unknown topic", s.createPartitions(growRequest("none", 2)), kerr.UnknownTopicOrPartition)
	expectCode(t, "compacted", s.createPartitions(growRequest("compacted", 2)), kerr.PolicyViolation)
	expectCode(t, "assigned", s.createPartitions(assigned), kerr.InvalidReplicaAssignment)
	expectCode(t, "only validated", s.createPartitions(validated), nil)

	produce := func(value string) int32 {
		r, err := s.franz(kgo.DefaultProduceTopic("t")).ProduceSync(within(t), kgo.KeyStringRecord("k", value)).First()
		must(t, err)
		return r.Partition
	}
	produce("old")
	expectCode(t, "more", s.createPartitions(growRequest("t", 3)), nil)
	partition := produce("new")
	c := s.connect()
	if home, err := c.Publisher("t").ShardOf(within(t), client.Record{Key: []byte("k")}); partition == 0 || int32(home) != partition {
		t.Errorf("Kafka's clients put the key in partition %d, and Margay's in %d, %v", partition, home, err)
	}
	if e, err := c.Cache("t").Get(within(t), "k"); string(e.Value) != "new" {
		t.Errorf("the key is %q, %v", e.Value, err)
	}

	dir := filepath.Join(t.TempDir(), "backup")
	operator.Run(t, s.context, 0, "backup", dir)
	s.node.Stop()
	must(t, os.RemoveAll(s.node.Dir()))
	operator.Run(t, s.context, 0, "restore", dir, "--data", s.node.Dir())
	s.node.StartAgain()
	if e, err := s.connect().Cache("t").Get(within(t), "k"); string(e.Value) != "new" || len(s.stored("t")) != 2 {
		t.Errorf("after a restore, the key is %q, %v", e.Value, err)
	}
	// The partition may have existed before the restore, so its generations must be new too.
	expectCode(t, "after a restore", s.createPartitions(growRequest("t", 4)), nil)
	offsets, err := s.connect().Offsets(within(t), "t")
	if must(t, err); offsets[3].Generation < offsets[0].Generation {
		t.Errorf("the new shard has a generation from before the restore: %+v", offsets)
	}
}

// sightings counts how often one reader has seen each value.
type sightings struct {
	mu     sync.Mutex
	counts map[string]int
}

func (s *sightings) add(value []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.counts == nil {
		s.counts = map[string]int{}
	}
	s.counts[string(value)]++
}

func (s *sightings) snapshot() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.counts)
}

// growthReaders are the readers of the stream t, by name.
type growthReaders struct {
	t       *testing.T
	ctx     context.Context // the readers' lifetime
	running sync.WaitGroup
	seen    map[string]*sightings
}

func (r *growthReaders) start(name string, read func(seen *sightings) error) {
	seen := &sightings{}
	r.seen[name] = seen
	r.running.Go(func() {
		if err := read(seen); r.ctx.Err() == nil {
			r.t.Errorf("%s ended: %v", name, err)
		}
	})
}

func (r *growthReaders) subscribe(name string, c *client.Client, opts ...client.SubscribeOption) (position string) {
	sub, err := c.Subscribe(within(r.t), "t", append(opts, client.Overflow(client.PolicyCatchUp))...)
	must(r.t, err)
	position = sub.Position()
	r.start(name, func(seen *sightings) error {
		for rec, err := range sub.Records(r.ctx) {
			if err != nil {
				return err
			}
			seen.add(rec.Value)
		}
		return nil
	})
	return position
}

func (r *growthReaders) consume(c *client.Client) {
	consumer, err := c.Queue("t").Consume(within(r.t), "workers")
	must(r.t, err)
	r.start("group", func(seen *sightings) error {
		for m, err := range consumer.Messages(r.ctx) {
			if err != nil {
				return err
			}
			seen.add(m.Value)
			m.AckAsync()
		}
		return nil
	})
}

func (r *growthReaders) consumeKafka(c *kgo.Client) {
	r.start("Kafka group", func(seen *sightings) error {
		for r.ctx.Err() == nil {
			c.PollFetches(r.ctx).EachRecord(func(rec *kgo.Record) { seen.add(rec.Value) })
		}
		return nil
	})
}

func (r *growthReaders) tail(name string, c *cluster.Cluster, query string) {
	url := c.Gateway() + "/v1/tenants/default/namespaces/default/streams/t/records?" + query
	request, err := http.NewRequestWithContext(r.ctx, http.MethodGet, url, nil)
	must(r.t, err)
	request.Close = true
	request.Header = http.Header{"Accept": {"text/event-stream"}, "Authorization": {"Bearer " + c.Context().APIKey}}
	response, err := http.DefaultClient.Do(request) // the reader closes the body
	must(r.t, err)
	value := regexp.MustCompile(`"value":"([^"]*)"`)
	r.start(name, func(seen *sightings) error {
		defer response.Body.Close()
		lines := bufio.NewScanner(response.Body)
		for lines.Scan() {
			if match := value.FindSubmatch(lines.Bytes()); match != nil {
				seen.add(match[1])
			}
		}
		return errors.Join(lines.Err(), errors.New(response.Status))
	})
}

func TestStreamGrowsUnderLoadAndKills(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{Kafka: local.KafkaDev, Gateway: true, Settings: []string{"shutdown.grace=30s"}})
	s := &server{tb: t, seeds: c.KafkaBrokers(), context: c.Context(), control: c.Control(), connect: c.Connect}
	c.Create(control.PresetStream, control.LogSpec{Name: "t"})
	c.Await("t", local.Online)
	ctx, stop := context.WithCancel(t.Context())
	readers := &growthReaders{t: t, ctx: ctx, seen: map[string]*sightings{}}
	defer readers.running.Wait()
	defer stop()
	conn := c.Connect(client.WithDeliveryTimeout(client.MaxDeliveryTimeout))
	token := readers.subscribe("live", conn)
	readers.subscribe("durable", conn, client.Durable("reports"))
	readers.consume(conn)
	readers.tail("tail", c, "from=latest")
	readers.tail("tail of the last records", c, "last=5")
	readers.consumeKafka(s.franz(kgo.ConsumeTopics("t"), kgo.ConsumerGroup("g"), kgo.MetadataMaxAge(time.Second), kgo.AlwaysRetryEOF(),
		kgo.HeartbeatInterval(500*time.Millisecond), kgo.FetchMaxWait(time.Second)))

	p := conn.Publisher("t")
	var published atomic.Int64
	var done atomic.Bool
	var writer sync.WaitGroup
	defer writer.Wait()
	defer done.Store(true)
	writer.Go(func() {
		for tick := time.Tick(5 * time.Millisecond); !done.Load(); <-tick {
			n := published.Add(1)
			p.PublishAsync(ctx, client.Record{Key: fmt.Append(nil, n%100), Value: fmt.Append(nil, n)})
		}
	})
	allShardsWritten := func(n int) {
		await.True(t, "records in every shard", func() bool {
			offsets, err := conn.Offsets(within(t), "t")
			return err == nil && len(offsets) == n && !slices.ContainsFunc(offsets, func(o client.Offsets) bool { return o.Latest == 0 })
		})
	}
	// A broker may count as down for a moment on a busy machine.
	grow := func(n int) {
		await.Poll{Every: 100 * time.Millisecond}.NoError(t, "more shards", func() error {
			patch := control.LogPatch{Shards: &n, MoveKeys: true}
			_, err := c.Control().Logs(control.PresetStream).Update(within(t), control.DefaultTenant, control.DefaultNamespace, "t", 0, patch)
			return err
		})
	}
	allShardsWritten(1)
	grow(4)
	victim := c.Leader("t", 0)
	c.Kill(victim)
	allShardsWritten(4)
	operator.Run(t, c.Context(), 3, "stream", "update", "t", "--shards=7", "--move-keys") // a broker is down
	c.Start(victim)
	c.Await("t", local.Online)
	grow(7)
	victim = c.Leader("t", 6)
	c.Kill(victim)
	allShardsWritten(7)
	c.Start(victim)
	done.Store(true)
	writer.Wait()
	must(t, p.Flush(within(t)))

	readers.subscribe("token", c.Connect(), client.FromPosition(token))
	for name, seen := range readers.seen {
		await.True(t, name+" to see every record", func() bool { return len(seen.snapshot()) == int(published.Load()) })
		for value, n := range seen.snapshot() {
			if n > 1 && name != "group" && name != "Kafka group" { // those may redeliver
				t.Fatalf("%s saw %q %d times", name, value, n)
			}
		}
	}
}

// The leader of a key's new shard may have a clock that is behind that of its old one.
func TestKeyThatMovesAcrossTwoClocksIsNeverReadWrong(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{})
	c.Create(control.PresetStream, control.LogSpec{Name: "t"})
	operator.Run(t, c.Context(), 0, "stream", "update", "t", "--shards=2", "--move-keys")
	keys := map[uint32][]byte{}
	for i := 0; len(keys) < 2; i++ {
		keys[hash.Murmur2Shard(fmt.Append(nil, i), 2)] = fmt.Append(nil, i)
	}
	conn := c.Connect()
	p, k, key := conn.Publisher("t"), conn.Cache("t"), keys[1]
	// This is what readers find then: the later append time is in the key's old shard.
	await.True(t, "two records within a second", func() bool {
		_, atHome := p.Publish(within(t), client.Record{Key: key, Value: []byte("second")})
		_, atOld := p.Publish(within(t), client.Record{Key: key, ShardKey: keys[0], Value: []byte("first")})
		must(t, errors.Join(atHome, atOld))
		_, err := k.Get(within(t), string(key))
		return errors.Is(err, code.Unsupported)
	})
	_, err := k.Put(within(t), string(key), []byte("third"))
	must(t, err)
	if e, err := k.Get(within(t), string(key)); string(e.Value) != "third" {
		t.Errorf("the key is %q, %v", e.Value, err)
	}
}
