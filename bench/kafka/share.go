// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/load"
)

// shareGroup is a [load.Queue] on the system's topic. The group has the topic's name.
type shareGroup struct{ *system }

// onShareFetch is called after each response to a ShareFetch.
type onShareFetch func()

// OnBrokerRead implements [kgo.HookBrokerRead].
func (f onShareFetch) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if key == kmsg.ShareFetch.Int16() && err == nil {
		f()
	}
}

// create lets a member join and leave, so that the measurement does not include the group's creation.
func (g shareGroup) create(ctx context.Context) error {
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: g.topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}
	response, err := g.request(ctx, r)
	if err != nil {
		return err
	}
	for _, result := range response.(*kmsg.IncrementalAlterConfigsResponse).Resources {
		if err := kerr.ErrorForCode(result.ErrorCode); err != nil {
			return err
		}
	}
	joining, joined := context.WithTimeout(ctx, adminTimeout)
	defer joined()
	c, err := g.join(kgo.WithHooks(onShareFetch(joined)), kgo.FetchMaxWait(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer c.Close()
	<-joining.Done()
	if errors.Is(joining.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("join: %w", joining.Err())
	}
	return nil
}

func (g shareGroup) join(opts ...kgo.Opt) (*kgo.Client, error) {
	return g.connect(append(opts, kgo.ConsumeTopics(g.topic), kgo.ShareGroup(g.topic))...)
}

// Pusher implements [load.Queue].
func (g shareGroup) Pusher(ctx context.Context, _ int, done load.Done) (load.Putter, error) {
	p, err := g.newProducer(done)
	if err != nil {
		return nil, err
	}
	return crashingPusher{p, func() error { return g.crashMembers(ctx) }}, nil
}

// Consume implements [load.Queue]. A member accepts the records of each poll, and waits for the confirmation
// while franz-go fetches the next ones.
func (g shareGroup) Consume(ctx context.Context, to load.Consumer) (io.Closer, error) {
	g.subscribed.Do(func() { g.cpuBefore = g.brokerCPU() }) // producing a backlog does not count
	var failure sync.Once
	ctx, stop := context.WithCancel(context.WithoutCancel(ctx))
	fail := func(err error) {
		if ctx.Err() == nil {
			failure.Do(func() { to.Fail(err) })
			stop()
		}
	}
	client, err := g.join(kgo.ShareMaxRecords(int32(to.MaxInFlight)), kgo.FetchMaxWait(500*time.Millisecond),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if err := results.Error(); err != nil {
				fail(err)
			}
		}))
	if err != nil {
		stop()
		return nil, err
	}
	m := &member{client: client, stop: stop}
	m.polling.Go(func() {
		for ctx.Err() == nil {
			if err := g.acceptPoll(ctx, client, to); err != nil {
				fail(err)
			}
		}
	})
	return m, nil
}

func (g shareGroup) acceptPoll(ctx context.Context, client *kgo.Client, to load.Consumer) error {
	fetches := client.PollFetches(ctx)
	if err := fetches.Err(); err != nil {
		return err
	}
	for r := range fetches.RecordsAll() {
		if int(r.DeliveryCount()) > 1+g.crashes {
			return fmt.Errorf("offset %d of partition %d was redelivered", r.Offset, r.Partition)
		}
		to.Handle(r.Value)
	}
	client.MarkAcks(kgo.AckAccept)
	if err := errors.Join(client.FlushAcks(ctx), ctx.Err()); err != nil { // a failed accept cancels ctx
		return err
	}
	to.Settled(fetches.NumRecords())
	return nil
}

// member is one client of a share group.
type member struct {
	consumer
	stop func()
}

func (m *member) Close() error {
	m.stop()
	return m.consumer.Close()
}

// Left implements [load.Queue].
func (g shareGroup) Left(ctx context.Context) (left int64, err error) {
	r := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	r.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: g.topic}}
	response, err := g.request(ctx, r)
	if err != nil {
		return 0, err
	}
	for _, group := range response.(*kmsg.DescribeShareGroupOffsetsResponse).Groups {
		err = errors.Join(err, kerr.ErrorForCode(group.ErrorCode))
		for _, t := range group.Topics {
			for _, p := range t.Partitions {
				err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
				left += p.Lag
			}
		}
	}
	return left, err
}
