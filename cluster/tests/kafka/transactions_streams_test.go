// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/cluster/local"
)

// streamsVariable names a class path with kafka-streams and its dependencies.
const streamsVariable = "MARGAY_TEST_KAFKA_STREAMS"

// streamsCheck supplies the input of testdata/Streams.java, and checks each record of its output.
type streamsCheck struct {
	t      *testing.T
	client *kgo.Client
	inputs int // pairs of records; the key of each is its number

	counted int
	counts  map[string]int
	joined  map[string]bool
}

// send writes one side of a pair. A lost input shows as a missing output.
func (x *streamsCheck) send(topic string, pair int) {
	x.client.Produce(x.t.Context(), &kgo.Record{Topic: topic, Key: fmt.Append(nil, pair), Value: fmt.Append(nil, "word-", pair%17)}, nil)
}

// read checks the output that arrives within a moment.
func (x *streamsCheck) read() {
	ctx, cancel := context.WithTimeout(x.t.Context(), 20*time.Millisecond)
	defer cancel()
	for _, r := range x.client.PollFetches(ctx).Records() {
		key := string(r.Key)
		if r.Topic == "joined" {
			if x.joined[key] {
				x.t.Fatalf("pair %s is joined twice", key)
			}
			x.joined[key] = true
			continue
		}
		x.counted++
		x.counts[key]++
		if string(r.Value) != fmt.Sprint(x.counts[key]) {
			x.t.Fatalf("the count of %s is %s, want %d", key, r.Value, x.counts[key])
		}
	}
}

// feedUntil keeps transactions open by a steady input. Odd pairs get their right side only from finish, so
// their left side must survive every restore.
func (x *streamsCheck) feedUntil(what string, done func() bool) {
	eventually(x.t, what, func() bool {
		x.send("left", x.inputs)
		x.send("right", x.inputs)
		x.send("left", x.inputs+1)
		x.inputs += 2
		x.read()
		return done()
	})
}

// advance waits until the application has joined some new pairs, which every partition has a share of.
func (x *streamsCheck) advance() {
	next, last := x.inputs, x.inputs+100
	x.feedUntil("the application catches up", func() bool {
		for x.joined[fmt.Sprint(next)] {
			next += 2
		}
		return next > last && x.counted > last
	})
}

func (x *streamsCheck) finish() {
	for pair := 1; pair < x.inputs; pair += 2 {
		x.send("right", pair)
	}
	defer func() { x.t.Logf("%d inputs, %d counted, %d joined", x.inputs, x.counted, len(x.joined)) }()
	eventually(x.t, "every input is counted and joined", func() bool {
		x.read()
		return x.counted >= x.inputs && len(x.joined) >= x.inputs
	})
}

// Each round kills one of two instances, and then one broker.
func TestStreamsCountsAndJoinsExactlyOnce(t *testing.T) {
	classPath := os.Getenv(streamsVariable)
	if classPath == "" {
		t.Skip("set " + streamsVariable)
	}
	s, c := startGroupCluster(t, local.Embedded)
	for _, topic := range []string{"left", "right", "counts", "joined"} {
		s.createTopic(topic, partitions)
	}
	start := func(state string) (kill func()) {
		cmd := exec.CommandContext(t.Context(), "java", "-XX:TieredStopAtLevel=1", "-Djava.io.tmpdir="+t.TempDir(), "-cp", classPath,
			"testdata/Streams.java", strings.Join(s.seeds, ","), state)
		cmd.Stderr = t.Output()
		must(t, cmd.Start())
		kill = sync.OnceFunc(func() {
			_ = cmd.Process.Kill() // fails only if the process has ended
			_ = cmd.Wait()
		})
		t.Cleanup(kill)
		return kill
	}
	x := &streamsCheck{
		t: t, counts: map[string]int{}, joined: map[string]bool{},
		client: s.franz(kgo.ConsumeTopics("counts", "joined"), kgo.UnknownTopicRetries(-1), kgo.AlwaysRetryEOF()),
	}
	g, states := s.group("streams"), []string{t.TempDir(), t.TempDir()}
	kills := []func(){start(states[0]), start(states[1])}
	awaitBoth := func() {
		x.feedUntil("both instances are members", func() bool { return len(g.describe().Members) == 2 })
		x.advance()
	}
	awaitBoth()
	for round, broker := range c.Brokers() {
		victim := round % 2
		kills[victim]()
		x.advance()
		kills[victim] = start(states[victim])
		awaitBoth()
		c.Kill(broker)
		x.advance()
		c.Start(broker)
		s.awaitGroupShards(local.Online)
		x.advance()
	}
	x.finish()
	for _, topic := range []string{"counts", "joined"} {
		if got := len(s.stored(topic)); got != x.inputs {
			t.Errorf("%s has %d records for %d inputs", topic, got, x.inputs)
		}
	}
}
