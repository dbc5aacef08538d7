// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/process"
)

var (
	chaosMinutes = flag.Float64("chaos-minutes", 1, "length of TestKafkaApplicationUnderChaos")
	chaosSeed    = flag.Uint64("chaos-seed", 1, "seed of TestKafkaApplicationUnderChaos")
)

// applicationArgument makes the test binary run chaosApplication.
const applicationArgument = "chaos-application"

func TestKafkaApplicationUnderChaos(t *testing.T) {
	if testing.Short() {
		t.Skip("takes over a minute")
	}
	self, err := os.Executable()
	must(t, err)
	out, err := exec.CommandContext(t.Context(), process.Binary(t), "cluster", "chaos", "--kafka-dev", "--store", "embedded",
		"--minutes", fmt.Sprint(*chaosMinutes), "--seed", fmt.Sprint(*chaosSeed), "--report", filepath.Join(t.TempDir(), "report.html"),
		"--", self, applicationArgument).CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
}

// history writes the file that `margay cluster chaos` checks.
type history struct {
	mu   sync.Mutex
	out  *json.Encoder
	last int
	err  error
}

func (h *history) write(line map[string]any) {
	h.err = errors.Join(h.err, h.out.Encode(line))
}

// invoke records the start of an operation, and returns the function that records its end.
func (h *history) invoke(op string, r *kgo.Record) func(error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last++
	id := h.last
	h.write(map[string]any{"type": "invoke", "id": id, "op": op, "log": r.Topic, "key": string(r.Key), "value": string(r.Value)})
	return func(err error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.err = errors.Join(h.err, err); err == nil {
			h.write(map[string]any{"type": "ok", "id": id})
		}
	}
}

// chaosApplication produces idempotently until SIGTERM, and processes each record. Any error of a
// produce fails the run.
func chaosApplication() error {
	const topic = "events"
	running, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	file, err := os.OpenFile(os.Getenv("CHAOS_HISTORY"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	c, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BROKERS"), ",")...), kgo.ConsumeTopics(topic), kgo.StopProducerOnDataLossDetected(),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.ProduceRequestTimeout(2*time.Second), kgo.RequestTimeoutOverhead(2*time.Second),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.DialTimeout(2*time.Second), kgo.UnknownTopicRetries(-1),
	)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx := context.WithoutCancel(running)
	if _, err := createRequest(topic, 3).RequestWith(running, c); err != nil {
		return err
	}
	h := &history{out: json.NewEncoder(file)}
	var sent, processed atomic.Int64
	go func() {
		for f := c.PollFetches(ctx); !f.IsClientClosed(); f = c.PollFetches(ctx) {
			f.EachRecord(func(r *kgo.Record) {
				h.invoke("process", r)(nil)
				processed.Add(1)
			})
		}
	}()
	tick := time.Tick(5 * time.Millisecond)
	for ; running.Err() == nil; <-tick {
		n := sent.Add(1)
		r := &kgo.Record{Topic: topic, Key: fmt.Append(nil, n%16), Value: fmt.Append(nil, n)}
		done := h.invoke("publish", r)
		c.Produce(ctx, r, func(_ *kgo.Record, err error) { done(err) })
	}
	finishing, cancel := context.WithTimeout(ctx, 45*time.Second)
	defer cancel()
	err = c.Flush(finishing)
	for processed.Load() < sent.Load() && finishing.Err() == nil {
		<-tick
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return errors.Join(err, h.err)
}
