// SPDX-License-Identifier: Apache-2.0

package workload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/internal/topichistory"
)

// A record's value is <PRODUCER/NUMBER>, followed by padding so that segments roll.
const padding = "."

var valuePattern = regexp.MustCompile(`<[a-z]+/\d+>`)

// kafkaProducer writes numbered records, with several requests in flight.
type kafkaProducer struct {
	name string
	// once is set if a record must not be stored twice, however often it is sent.
	once     bool
	client   *kgo.Client
	produced int
	burst    atomic.Int64 // records to add to the next write
	outdated atomic.Bool  // the client refuses the topic, because its id has changed
}

func (k *Kafka) startProducer(name string, idempotent bool) (err error) {
	// While a topic is replaced, Kafka can store an idempotent producer's batch twice too.
	p := &kafkaProducer{name: name, once: idempotent && k.kind != RecreatedTopic}
	opts := []kgo.Opt{
		kgo.DefaultProduceTopic(k.Log), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1),
		kgo.ProduceRequestTimeout(5 * time.Second), // longer than most faults, so that the broker retries
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.Dialer(k.dialCounting),
	}
	if !idempotent {
		opts = append(opts, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5))
	}
	if p.client, err = k.connect(opts...); err != nil {
		return err
	}
	k.producers = append(k.producers, p)
	k.writers.Go(func() {
		defer p.client.Close()
		for proceed(k.clients, time.After(k.Pause)) {
			if p.outdated.Swap(false) {
				p.client.PurgeTopicsFromProducing(k.Log)
			}
			for range 1 + p.burst.Swap(0) {
				k.produce(p)
			}
		}
		_ = p.client.Flush(k.ctx) // a record that is left has an unknown outcome
	})
	return nil
}

func (k *Kafka) produce(p *kafkaProducer) {
	p.produced++
	key := fmt.Sprint("hot-", p.produced%16)
	if p.produced%20 == 0 {
		key = fmt.Sprint("cold-", p.produced) // compaction must keep it
	}
	value := fmt.Sprintf("<%s/%d>", p.name, p.produced)
	k.history.Begin(value, p.once)
	began := k.starting()
	p.client.Produce(k.ctx, kgo.KeyStringRecord(key, value+strings.Repeat(padding, 200)), func(r *kgo.Record, err error) {
		if err == nil {
			k.history.Acknowledged(p.name, historyRecord(r))
		} else if errors.Is(err, kerr.UnknownTopicID) {
			p.outdated.Store(true)
		}
		k.ended(began, err)
	})
}

func (k *Kafka) dialCounting(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: 2 * time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return countingConn{conn, &k.history}, nil
}

// countingConn counts how often a producer sends each record, which franz-go does not report.
// franz-go writes a request in one call.
type countingConn struct {
	net.Conn
	history *topichistory.History
}

func (c countingConn) Write(request []byte) (int, error) {
	for _, value := range valuePattern.FindAll(request, -1) {
		c.history.Sent(string(value))
	}
	return c.Conn.Write(request)
}
