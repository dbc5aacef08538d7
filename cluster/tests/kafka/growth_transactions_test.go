// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/code"
)

// moverFill is the number of large records with which a mover begins partition 0.
const moverFill = 6

// mover writes transactions to chosen partitions of topic t.
type mover struct {
	s        *server
	producer *kgo.Client
}

func (s *server) beginMover() mover {
	producer := s.franz(kgo.TransactionalID("mover"), kgo.DefaultProduceTopic("t"), kgo.UnknownTopicRetries(-1),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()))
	must(s.tb, producer.BeginTransaction())
	return mover{s, producer}
}

// fill makes partition 0 slow to release the transaction.
func (m mover) fill() {
	for range moverFill {
		must(m.s.tb, m.producer.ProduceSync(within(m.s.tb), &kgo.Record{Value: make([]byte, 512<<10)}).FirstErr())
	}
}

func (m mover) write(partition int32, value string, keys ...string) {
	var records []*kgo.Record
	for _, key := range keys {
		records = append(records, &kgo.Record{Partition: partition, Key: []byte(key), Value: []byte(value)})
	}
	must(m.s.tb, m.producer.ProduceSync(within(m.s.tb), records...).FirstErr())
}

func (m mover) commit() {
	must(m.s.tb, m.producer.EndTransaction(within(m.s.tb), kgo.TryCommit))
	m.producer.Close()
}

// expectNewerOrRefusal reads keys of topic t in every way.
func (s *server) expectNewerOrRefusal(when string, keys ...string) {
	s.tb.Helper()
	ctx, cache := within(s.tb), s.connect().Cache("t")
	check := func(what string, value []byte, err error) {
		s.tb.Helper()
		if string(value) != "newer" && !errors.Is(err, code.Unsupported) {
			s.tb.Errorf("%s: %s: got %q, %v", when, what, value, err)
		}
	}
	for _, key := range keys {
		e, err := cache.Get(ctx, key)
		check("get "+key, e.Value, err)
		for e, err := range cache.List(ctx, client.Prefix(key)) {
			check("list "+key, e.Value, err)
		}
	}
	_, err := cache.Watch(ctx, client.Key(keys[0]))
	check("watch", nil, err)
}

func TestKeyThatMovesWithinATransactionIsNeverReadWrong(t *testing.T) {
	t.Parallel()
	for name, growsFirst := range map[string]bool{"grown meanwhile": false, "grown before": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startNode(t, local.KafkaDev)
			s.createTopic("t", 2)
			grow := func() { expectCode(t, "CreatePartitions", s.createPartitions(growRequest("t", 3)), nil) }
			if growsFirst {
				grow()
			}
			m := s.beginMover()
			m.fill()
			// The keys cross, so one is wrong by append time whichever shard is the first to release.
			m.write(0, "older", "a")
			m.write(1, "older", "b")
			if !growsFirst {
				grow()
			}
			m.write(1, "newer", "a")
			m.write(0, "newer", "b", "stays")
			m.commit()
			s.expectNewerOrRefusal("after the commit", "a", "b")

			// The start now follows the staged batches, and the entry that committed them.
			expectCode(t, "delete records", s.dial().deleteRecords("t", moverFill).ErrorCode, nil)
			s.node.Restart()
			s.expectNewerOrRefusal("after a trim and a restart", "a", "b")

			// A later transaction is in order, although it moves the keys again.
			m = s.beginMover()
			m.write(0, "again", "a")
			m.write(1, "again", "b")
			m.commit()
			s.expectValues("t", map[string]string{"a": "again", "b": "again", "stays": "newer"})
		})
	}
}

func TestGatewayNeverReadsTheOlderValueOfATransaction(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{Kafka: local.KafkaDev, Gateway: true, RebalanceAfter: "off"})
	s := &server{tb: t, seeds: c.KafkaBrokers(), context: c.Context(), control: c.Control(), connect: c.Connect}
	s.createTopic("t", 2)
	var up, down []string // enough that some older values are in a key's new home
	for i := range 20 {
		up = append(up, fmt.Sprintf("up%02d", i))
		down = append(down, fmt.Sprintf("down%02d", i))
	}
	m := s.beginMover()
	m.write(0, "older", up...)
	m.write(1, "older", down...)
	expectCode(t, "CreatePartitions", s.createPartitions(growRequest("t", 3)), nil)
	m.write(1, "newer", up...)
	m.write(0, "newer", down...)
	m.commit()

	get := func(path string) (status int, body string) {
		url := c.Gateway() + "/v1/tenants/default/namespaces/default/caches/t" + path
		request, err := http.NewRequestWithContext(within(t), http.MethodGet, url, nil)
		must(t, err)
		request.Close = true
		request.Header.Set("Authorization", "Bearer "+s.context.APIKey)
		response, err := http.DefaultClient.Do(request)
		must(t, err)
		defer response.Body.Close()
		all, err := io.ReadAll(response.Body)
		must(t, err)
		return response.StatusCode, string(all)
	}
	for _, key := range append(up, down...) {
		for _, path := range []string{"/keys/" + key, "/keys?prefix=" + key} {
			status, body := get(path)
			newer := status == http.StatusOK && strings.Contains(body, "newer")
			if !newer && !strings.Contains(body, `"code":"unsupported"`) {
				t.Errorf("GET %s: %d %s", path, status, body)
			}
		}
	}
}
