// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	chaosTopic      = "events"
	chaosPartitions = 6
	chaosMembers    = 3
	// memberLife is how long the first member stays before a new one replaces it. Others stay longer.
	memberLife = 10 * time.Second
)

// application is an idempotent producer and a consumer group, for `margay cluster chaos` to check.
//
// A group delivers a record again if its commit failed, so the application processes each offset only
// once. A record that is stored twice has two offsets, and the history shows it as processed twice.
// The application itself fails on any produce error, on a skipped offset, on records that change or are
// out of order, and if a member starts before a commit that was acknowledged.
type application struct {
	fail context.CancelCauseFunc

	mu         sync.Mutex
	history    *json.Encoder
	operations int
	values     [chaosPartitions][]int // processed, by offset
	committed  [chaosPartitions]int64 // the highest acknowledged commits

	redelivered, assignments int
}

func chaosApplication() error {
	ctx, fail := context.WithCancelCause(context.Background())
	defer fail(nil)
	producing, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	defer stop()
	file, err := os.OpenFile(os.Getenv("CHAOS_HISTORY"), os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	a := &application{fail: fail, history: json.NewEncoder(file)}
	p, err := chaosClient(kgo.StopProducerOnDataLossDetected(), kgo.ProduceRequestTimeout(2*time.Second), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	created, err := createRequest(chaosTopic, chaosPartitions).RequestWith(producing, p)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(created.Topics[0].ErrorCode); err != nil {
		return err
	}
	for i := range chaosMembers { // the members end with the process
		go func() {
			for ctx.Err() == nil {
				a.consume(ctx, memberLife*time.Duration(i+1))
			}
		}()
	}
	sent, tick := 0, time.Tick(2*time.Millisecond)
	for ; producing.Err() == nil; <-tick {
		sent++
		a.produce(ctx, p, sent)
	}
	time.AfterFunc(50*time.Second, func() { fail(errors.New("the group has not committed all records in time")) })
	if err := p.Flush(ctx); err != nil {
		return errors.Join(err, context.Cause(ctx))
	}
	for !a.hasCommitted(sent) && ctx.Err() == nil {
		<-tick
	}
	a.mu.Lock() // never released, so that the history ends with a whole line
	log.Printf("%d records, %d redelivered, %d assignments, commits %v", sent, a.redelivered, a.assignments, a.committed)
	return context.Cause(ctx)
}

func chaosClient(opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(append(opts,
		kgo.SeedBrokers(strings.Split(os.Getenv("KAFKA_BROKERS"), ",")...), kgo.MetadataMinAge(100*time.Millisecond),
		kgo.RequestTimeoutOverhead(2*time.Second), kgo.DialTimeout(2*time.Second),
		kgo.AlwaysRetryEOF(), // or a broker that dies during the first request counts as a missing login
		kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelWarn, func() string { return time.Now().Format(time.StampMilli) + " " })),
	)...)
}

// write appends a line to the history. The caller holds mu.
func (a *application) write(line map[string]any) {
	if err := a.history.Encode(line); err != nil {
		a.fail(err)
	}
}

// invoke records the start of an operation, and returns the line for its success. The caller holds mu.
func (a *application) invoke(op string, r *kgo.Record) map[string]any {
	a.operations++
	a.write(map[string]any{"type": "invoke", "id": a.operations, "op": op, "log": r.Topic, "key": string(r.Key), "value": string(r.Value)})
	return map[string]any{"type": "ok", "id": a.operations}
}

func (a *application) produce(ctx context.Context, p *kgo.Client, n int) {
	r := &kgo.Record{Topic: chaosTopic, Key: fmt.Append(nil, n%64), Value: fmt.Append(nil, n)}
	a.mu.Lock()
	ok := a.invoke("publish", r)
	a.mu.Unlock()
	p.Produce(ctx, r, func(_ *kgo.Record, err error) {
		if err != nil {
			a.fail(fmt.Errorf("produce %d: %w", n, err))
			return
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		a.write(ok)
	})
}

// consume runs one member of the group for a while.
func (a *application) consume(ctx context.Context, life time.Duration) {
	var floor [chaosPartitions]int64 // the commits that were acknowledged before the last assignment
	c, err := chaosClient(
		kgo.ConsumerGroup("chaos"), kgo.ConsumeTopics(chaosTopic), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.SessionTimeout(6*time.Second), kgo.RebalanceTimeout(10*time.Second), kgo.HeartbeatInterval(500*time.Millisecond),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.Balancers(kgo.RangeBalancer()),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) {
			a.mu.Lock()
			defer a.mu.Unlock()
			floor, a.assignments = a.committed, a.assignments+1
		}),
	)
	if err != nil {
		a.fail(err)
		return
	}
	defer c.CloseAllowingRebalance()
	living, cancel := context.WithTimeout(ctx, life)
	defer cancel()
	for living.Err() == nil {
		polling, cancel := context.WithTimeout(living, time.Second)
		records := c.PollFetches(polling).Records() // the client retries, or joins again, after an error
		cancel()
		for _, r := range records {
			if err := a.process(r, &floor); err != nil {
				a.fail(fmt.Errorf("partition %d, offset %d: %w", r.Partition, r.Offset, err))
			}
		}
		a.commit(ctx, c)
		c.AllowRebalance()
		time.Sleep(20 * time.Millisecond) // limits the rate of commits
	}
}

func (a *application) process(r *kgo.Record, floor *[chaosPartitions]int64) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	value, err := strconv.Atoi(string(r.Value))
	switch seen := a.values[r.Partition]; {
	case err != nil:
		return err
	case r.Offset < floor[r.Partition]:
		return fmt.Errorf("delivered after a commit of offset %d was acknowledged", floor[r.Partition])
	case r.Offset > int64(len(seen)):
		return fmt.Errorf("the group has skipped the offsets from %d", len(seen))
	case r.Offset < int64(len(seen)) && seen[r.Offset] != value:
		return fmt.Errorf("the value was %d, and is now %d", seen[r.Offset], value)
	case r.Offset < int64(len(seen)):
		a.redelivered++
	case len(seen) > 0 && seen[len(seen)-1] >= value:
		return fmt.Errorf("value %d follows %d", value, seen[len(seen)-1])
	default:
		a.values[r.Partition] = append(seen, value)
		a.write(a.invoke("process", r))
	}
	return nil
}

// commit commits what the member has polled. If that fails, the next commit or member catches up.
func (a *application) commit(ctx context.Context, c *kgo.Client) {
	if err := c.CommitUncommittedOffsets(ctx); err != nil {
		log.Print("commit: ", err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for partition, o := range c.CommittedOffsets()[chaosTopic] { // acknowledged or fetched
		a.committed[partition] = max(a.committed[partition], o.Offset)
	}
}

func (a *application) hasCommitted(records int) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, offset := range a.committed {
		records -= int(offset)
	}
	return records == 0
}
