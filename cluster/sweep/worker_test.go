// SPDX-License-Identifier: Apache-2.0

package sweep_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
)

// TestMain lets the test binary run as an application, if its first argument is "worker".
func TestMain(m *testing.M) {
	if len(os.Args) < 2 || os.Args[1] != "worker" {
		os.Exit(m.Run())
	}
	if err := worker(os.Args[2:]).run(); err != nil {
		log.Fatal(err)
	}
}

// worker copies the topic in to the topic out, and is correct unless it has one of the traits that it lists.
type worker []string

func (w worker) has(trait string) bool { return slices.Contains(w, trait) }

func (w worker) run() error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if w.has("counts-signals") {
		go countSignals()
		defer time.Sleep(time.Second) // the time for a second signal to arrive
	}
	restarted := errors.Is(os.Mkdir(filepath.Join(os.Getenv("CHAOS_DIR"), "started"), 0o700), os.ErrExist)
	if restarted && w.has("quits-after-crash") {
		return nil
	}
	if restarted && w.has("idles-after-crash") {
		<-ctx.Done()
		return nil
	}
	if w.has("counts") {
		return w.count(ctx, restarted)
	}
	if w.has("leads") {
		return lead(ctx)
	}
	if w.has("joins-late") {
		return idleAfterConnecting(ctx)
	}
	if w.has("transacts") {
		return transact(ctx)
	}
	c, err := kgo.NewClient(w.options()...)
	if err != nil {
		return err
	}
	defer c.Close()
	for ctx.Err() == nil {
		for _, r := range c.PollRecords(ctx, 1).Records() {
			err := c.ProduceSync(ctx, &kgo.Record{Topic: "out", Value: r.Value}).FirstErr()
			if err != nil && !w.has("ignores-errors") {
				return err
			}
			if err := w.commit(ctx, c, r); err != nil && !w.has("quits-after-error") {
				return err
			} else if err != nil {
				return nil
			}
		}
	}
	return nil
}

func (w worker) commit(ctx context.Context, c *kgo.Client, r *kgo.Record) error {
	if !w.has("assigns") {
		return c.CommitRecords(ctx, r)
	}
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = "g"
	req.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: r.Topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: r.Partition, Offset: r.Offset + 1, LeaderEpoch: -1}},
	}}
	_, err := req.RequestWith(ctx, c)
	return err
}

func (w worker) options() []kgo.Opt {
	options := []kgo.Opt{
		kgo.SeedBrokers(cmp.Or(os.Getenv("FIXED_ADDRESS"), os.Getenv("KAFKA_BROKERS"))),
		kgo.ProducerLinger(0), kgo.MetadataMinAge(100 * time.Millisecond),
	}
	if w.has("assigns") {
		return append(options, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"in": {0: kgo.NewOffset().AtStart()}}))
	}
	options = append(options,
		kgo.ConsumeTopics("in"), kgo.ConsumerGroup("g"), kgo.DisableAutoCommit(), kgo.ConsumeResetOffset(kgo.NewOffset().AtEnd()))
	if w.has("not-idempotent") {
		options = append(options, kgo.DisableIdempotentWrite())
	}
	if w.has("fetches-late") {
		options = append(options, kgo.AdjustFetchOffsetsFn(func(_ context.Context, offsets map[string]map[int32]kgo.Offset) (map[string]map[int32]kgo.Offset, error) {
			time.Sleep(2 * time.Second)
			return offsets, nil
		}))
	}
	return options
}

// lead appends consecutive numbers to a file while the file work exists. It holds a lock, but ignores its fence.
func lead(ctx context.Context) error {
	c, err := client.ConnectDefault(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	dir := os.Getenv("CHAOS_DIR")
	numbers, err := os.OpenFile(filepath.Join(dir, "numbers"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer numbers.Close()
	return c.Cache("locks").WithLock(ctx, "leader", func(ctx context.Context, _ client.LockFence) error {
		for ctx.Err() == nil {
			_, err := os.Stat(filepath.Join(dir, "work"))
			issued, _ := os.ReadFile(numbers.Name())
			time.Sleep(100 * time.Millisecond)
			if err == nil {
				fmt.Fprintln(numbers, bytes.Count(issued, []byte("\n")))
			}
		}
		return nil
	}, client.LockTTL(2*time.Second))
}

// idleAfterConnecting connects, and waits until ctx ends.
func idleAfterConnecting(ctx context.Context) error {
	conn, err := net.Dial("tcp", os.Getenv("KAFKA_BROKERS"))
	if err != nil {
		return err
	}
	<-ctx.Done()
	return conn.Close()
}

// transact commits a record to the topic out. If that is refused, it writes the codes that the commit, an abort
// with the same epoch, and a request for the next epoch get to the file codes.
func transact(ctx context.Context) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(os.Getenv("KAFKA_BROKERS")), kgo.TransactionalID("t"))
	if err != nil {
		return err
	}
	defer c.Close()
	if err := errors.Join(c.BeginTransaction(), c.ProduceSync(ctx, &kgo.Record{Topic: "out"}).FirstErr()); err != nil {
		return err
	}
	id, epoch, err := c.ProducerID(ctx)
	if err != nil {
		return err
	}
	var codes []int16
	for _, commit := range []bool{true, false} {
		res, err := (&kmsg.EndTxnRequest{TransactionalID: "t", ProducerID: id, ProducerEpoch: epoch, Commit: commit}).RequestWith(ctx, c)
		if err != nil || (commit && res.ErrorCode == 0) {
			return err
		}
		codes = append(codes, res.ErrorCode)
	}
	resume := &kmsg.InitProducerIDRequest{TransactionalID: new("t"), TransactionTimeoutMillis: 60_000, ProducerID: id, ProducerEpoch: epoch}
	res, err := resume.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(os.Getenv("CHAOS_DIR"), "codes"), fmt.Append(nil, "codes ", append(codes, res.ErrorCode)), 0o600)
}

// countSignals creates the file twice at a second SIGTERM.
func countSignals() {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, syscall.SIGTERM)
	<-signals
	<-signals
	if err := os.WriteFile(filepath.Join(os.Getenv("CHAOS_DIR"), "twice"), nil, 0o600); err != nil {
		log.Fatal(err)
	}
}
