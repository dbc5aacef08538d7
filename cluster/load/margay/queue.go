// SPDX-License-Identifier: Apache-2.0

package margay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/load"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// ackWait is longer than any run, so that nothing is redelivered.
const ackWait = time.Hour

// Queue is a queue under load, with a group of its own.
type Queue struct {
	*System
	group string
	admin *client.Client
}

var _ load.Queue = (*Queue)(nil)

// OpenQueue creates or opens the queue, and creates a group. It refuses an existing queue that is in use.
func OpenQueue(ctx context.Context, cfg Config, spec *load.Spec) (*Queue, error) {
	s, err := open(ctx, cfg, control.PresetQueue)
	if err != nil {
		return nil, err
	}
	q := &Queue{System: s, group: "bench-" + randomName()}
	if q.admin, err = s.connect(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if err := s.checkUnusedQueue(ctx, q.admin); err != nil {
		q.admin.Close()
		return nil, errors.Join(err, s.Close())
	}
	if err := q.handle().Ensure(ctx, client.GroupConfig{AckWait: ackWait, OrderByKey: spec.Ordered}); err != nil {
		return nil, errors.Join(err, q.Close())
	}
	return q, nil
}

func (q *Queue) handle() *client.Group { return q.admin.Queue(q.name).Group(q.group) }

// pusher pushes from one goroutine, with as many pushes in flight as the window allows.
type pusher struct {
	results // a lane for each shard

	q    *client.Queue
	hash hashFunc
	wait bool // for each response
	keys [][]byte
	n    int
}

// Pusher connects. Messages without a key go to the shards round-robin.
func (q *Queue) Pusher(ctx context.Context, i int, done load.Done) (load.Putter, error) {
	c, release, err := q.publisherClient(ctx, i)
	if err != nil {
		return nil, err
	}
	p := &pusher{done: done, release: release, q: c.Queue(q.name), hash: q.hash, wait: q.cfg.OneAtATime}
	for shard := range q.shards {
		p.keys = append(p.keys, q.keyOf(shard))
		p.open(nil, p.wait)
	}
	return p, nil
}

func (p *pusher) Put(ctx context.Context, key string, value []byte, at int64) error {
	rec, shard := client.Record{Value: value}, 0
	switch {
	case key != "":
		rec.Key, shard = []byte(key), int(p.hash([]byte(key), len(p.lanes)))
	case len(p.lanes) > 1:
		shard = p.n / turn % len(p.lanes)
		rec.ShardKey = p.keys[shard]
		p.n++
	}
	if p.wait {
		_, err := p.q.Push(ctx, rec)
		p.done(at, 1, err)
		return nil
	}
	p.lanes[shard].add(p.q.PushAsync(ctx, rec), at)
	return nil
}

// consumer uses one goroutine to receive and acknowledge messages, and one to await confirmations.
type consumer struct {
	g      *client.Consumer
	c      load.Consumer
	cancel context.CancelFunc
	ended  sync.WaitGroup
	once   sync.Once

	wake    chan struct{}
	mu      sync.Mutex
	asked   []*client.Settlement // oldest first
	closing bool
}

// Consume joins the group.
func (q *Queue) Consume(ctx context.Context, c load.Consumer) (io.Closer, error) {
	conn, err := q.sharedClient(ctx, connection{number: c.Connection})
	if err != nil {
		return nil, err
	}
	g, err := conn.Queue(q.name).Consume(ctx, q.group, client.MaxInFlight(c.MaxInFlight), client.MustExist())
	if err != nil {
		return nil, err
	}
	r := &consumer{g: g, c: c, wake: make(chan struct{}, 1)}
	ctx, r.cancel = context.WithCancel(context.WithoutCancel(ctx))
	r.ended.Go(func() { r.work(ctx) })
	r.ended.Go(r.reap)
	return r, nil
}

// work needs no limit of its own: the client pauses while too many settlements are unconfirmed.
func (r *consumer) work(ctx context.Context) {
	defer r.signal(true)
	for m, err := range r.g.Messages(ctx) {
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			r.fail(err)
			return
		case m.Attempt > 1:
			r.fail(fmt.Errorf("message %v was redelivered (attempt %d)", m.ID(), m.Attempt))
			return
		}
		r.c.Handle(m.Value)
		s := m.AckAsync()
		r.mu.Lock()
		r.asked = append(r.asked, s)
		first := len(r.asked) == 1
		r.mu.Unlock()
		if first {
			r.signal(false)
		}
	}
}

func (r *consumer) signal(closing bool) {
	if closing {
		r.mu.Lock()
		r.closing = true
		r.mu.Unlock()
	}
	wait.Signal(r.wake)
}

// reap waits for the settlements, oldest first. Later ones usually complete with it.
func (r *consumer) reap() {
	var taken []*client.Settlement
	for {
		r.mu.Lock()
		spare, closing := taken[:0], r.closing
		taken, r.asked = r.asked, spare
		r.mu.Unlock()
		if len(taken) == 0 {
			if closing {
				return
			}
			<-r.wake
			continue
		}
		n := 0
		for i, s := range taken {
			select {
			case <-s.Done():
			default:
				r.settled(n) // report the confirmed ones before waiting
				n = 0
			}
			if err := s.Wait(context.Background()); err != nil { // it ends with the consumer
				r.fail(err)
			} else {
				n++
			}
			taken[i] = nil
		}
		r.settled(n)
	}
}

func (r *consumer) settled(n int) {
	if n > 0 {
		r.c.Settled(n)
	}
}

func (r *consumer) fail(err error) { r.once.Do(func() { r.c.Fail(err) }) }

// Close leaves the group.
func (r *consumer) Close() error {
	r.once.Do(func() {})
	r.cancel()
	r.g.Close()
	r.ended.Wait()
	return nil
}

// Left returns the number of the group's ready, in-flight, delayed and dead messages.
func (q *Queue) Left(ctx context.Context) (int64, error) {
	info, err := q.handle().Info(ctx)
	if err != nil {
		return 0, err
	}
	return int64(info.Ready + info.InFlight + info.Delayed + info.Dead), nil
}

// Close deletes the group, and the queue if it was created for the run.
func (q *Queue) Close() error {
	var err error
	if q.admin != nil {
		if q.own.Name == "" && q.api == nil {
			ctx, cancel := context.WithTimeout(context.Background(), closeWithin)
			err = q.handle().Delete(ctx)
			cancel()
		}
		q.admin.Close()
	}
	return errors.Join(err, q.System.Close())
}
