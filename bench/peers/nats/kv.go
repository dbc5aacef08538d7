// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"margay.dev/cluster/load"
)

// viaCalls uses the methods of the KeyValue interface, with one call per message in flight.
const viaCalls = "calls"

// kv is one bucket of one server.
type kv struct {
	*system
	bucket jetstream.KeyValue
	share  int // connections that all callers share; 0 for one each
}

// chooseKVVia decides how to put or to get.
func chooseKVVia(via string, spec load.Spec) (string, error) {
	switch {
	case via == viaAuto && (spec.Workload == load.Get || spec.InFlight == 1):
		return viaCalls, nil
	case via == viaAuto:
		return viaAsync, nil
	case via == viaCalls, via == viaRaw, via == viaAsync && spec.Workload != load.Get:
		return via, nil
	}
	return "", fmt.Errorf("-via %q: want auto, calls or raw, or, to put, async", via)
}

func (s *system) openKV(ctx context.Context, history uint8, share int) (_ load.System, err error) {
	if err := s.connectMain(); err != nil {
		return nil, err
	}
	k := &kv{system: s, share: share}
	conf := jetstream.KeyValueConfig{Bucket: s.place, History: history, Storage: jetstream.FileStorage, Replicas: s.replicas()}
	if k.bucket, err = s.js.CreateOrUpdateKeyValue(ctx, conf); err != nil {
		return nil, fmt.Errorf("create bucket: %w", err)
	}
	return load.Keyed(k), nil
}

func (k *kv) String() string {
	how := ", watch"
	if k.spec.Workload != load.Watch {
		how = ", " + string(k.spec.Workload) + " by " + k.via
	}
	return "nats-server " + k.server + ", JetStream KV" + how
}

func (k *kv) Close() error {
	return k.closeAfter(func(ctx context.Context) error { return k.js.DeleteKeyValue(ctx, k.place) })
}

// subject returns the subject of a key's values, to which KeyValue.Put publishes.
func (k *kv) subject(key string) string { return "$KV." + k.place + "." + key }

// Putter publishes to the keys' subjects in the same ways as to a stream, or calls Put.
func (k *kv) Putter(ctx context.Context, i int, done load.Done) (load.Putter, error) {
	switch {
	case k.spec.Condition != "": // it calls Update, whatever the way to put is
	case k.via == viaAsync:
		p, err := k.newAsync(done)
		return &asyncPutter{p, k}, err
	case k.via == viaRaw:
		r, err := k.newRequests(done, stored)
		return &rawPutter{r, k}, err
	}
	bucket, release, err := k.openBucket(ctx, i)
	if err != nil {
		return nil, err
	}
	put := func(key string, value []byte) error {
		_, err := bucket.Put(context.Background(), key, value) // the call has its own timeout
		return err
	}
	if k.spec.Condition != "" {
		put = k.spec.Condition.Updater(i, k.spec.KeySize, func(key string, value []byte, version uint64) (uint64, error) {
			return updateKey(bucket, key, value, version)
		})
	}
	return load.NewCalls(k.spec.InFlight, done, release, put), nil
}

const (
	// writeInFlight is a cluster's refusal of an Update whose key has a write in flight. It may follow the
	// acknowledgement of that write, so it does not show that the condition has failed.
	writeInFlight jetstream.ErrorCode = 10164
	// updateAttempts bounds the attempts of an Update that is refused in that way.
	updateAttempts = 1000
)

// updateKey is a [load.Update] of a bucket.
func updateKey(bucket jetstream.KeyValue, key string, value []byte, version uint64) (uint64, error) {
	for attempt := 1; ; attempt++ {
		next, err := bucket.Update(context.Background(), key, value, version) // the call has its own timeout
		refusal, refused := errors.AsType[*jetstream.APIError](err)
		switch {
		case refused && refusal.ErrorCode == jetstream.JSErrCodeStreamWrongLastSequence:
			return 0, nil
		case refused && refusal.ErrorCode == writeInFlight && attempt < updateAttempts:
			continue
		}
		return next, err
	}
}

type asyncPutter struct {
	*asyncPublisher
	k *kv
}

func (p *asyncPutter) Put(_ context.Context, key string, value []byte, at int64) error {
	return p.publish(p.k.subject(key), value, at)
}

type rawPutter struct {
	*requests
	k *kv
}

func (p *rawPutter) Put(_ context.Context, key string, value []byte, at int64) error {
	return p.request(p.k.subject(key), value, at)
}

// Getter calls Get, or sends the same request and reads the responses asynchronously. The server
// responds to a connection in order.
func (k *kv) Getter(ctx context.Context, i int, done load.Done) (load.Getter, error) {
	if k.via == viaRaw {
		r, err := k.newRequests(done, k.value)
		return &rawGetter{r, k}, err
	}
	bucket, release, err := k.openBucket(ctx, i)
	if err != nil {
		return nil, err
	}
	return load.NewCalls(k.spec.InFlight, done, release, func(key string, _ []byte) error {
		e, err := bucket.Get(context.Background(), key) // the call has its own timeout
		if err == nil && len(e.Value()) != k.spec.Size {
			err = load.ValueError(key, len(e.Value()), k.spec.Size)
		}
		return err
	}), nil
}

type rawGetter struct {
	*requests
	k *kv
}

func (g *rawGetter) Get(_ context.Context, key string, at int64) error {
	return g.request("$JS.API.DIRECT.GET.KV_"+g.k.place+"."+g.k.subject(key), nil, at)
}

// value accepts a response that holds a value of the run. Other responses give their error in
// headers.
func (k *kv) value(m *nats.Msg) error {
	if len(m.Data) != k.spec.Size {
		return fmt.Errorf("%w: %v", load.ValueError(k.place, len(m.Data), k.spec.Size), m.Header)
	}
	return nil
}

// openBucket opens the bucket on client i's connection. release closes that, unless others share it.
func (k *kv) openBucket(ctx context.Context, i int) (bucket jetstream.KeyValue, release func(), err error) {
	var nc *nats.Conn
	if k.share > 0 {
		nc, err = k.connection(-1 - i%k.share)
		release = func() {}
	} else {
		nc, err = k.dial()
		release = nc.Close
	}
	if err != nil {
		return nil, nil, err
	}
	if bucket, err = over(ctx, nc, k.place); err != nil {
		release()
		return nil, nil, err
	}
	return bucket, release, nil
}

func over(ctx context.Context, nc *nats.Conn, name string) (jetstream.KeyValue, error) {
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, fmt.Errorf("jetstream: %w", err)
	}
	bucket, err := js.KeyValue(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("bucket: %w", err)
	}
	return bucket, nil
}

// Watch calls KeyValue.Watch for updates only. Each watch is a separate ordered consumer in the
// server.
func (k *kv) Watch(ctx context.Context, w load.Watcher) (io.Closer, error) {
	nc, err := k.connection(w.Connection)
	if err != nil {
		return nil, err
	}
	bucket, err := over(ctx, nc, k.place)
	if err != nil {
		return nil, err
	}
	what := w.Key
	if w.Prefix {
		what += ">"
	}
	watching, cancel := context.WithCancel(context.WithoutCancel(ctx))
	kw, err := bucket.Watch(watching, what, jetstream.UpdatesOnly())
	if err != nil {
		cancel()
		return nil, fmt.Errorf("watch: %w", err)
	}
	end := &once{fail: w.Fail}
	var reading sync.WaitGroup
	reading.Go(func() {
		for e := range kw.Updates() {
			if e != nil && e.Operation() == jetstream.KeyValuePut {
				w.Each(e.Value())
			}
		}
		end.failed(errClosed)
	})
	return closer(func() error {
		end.closed()
		err := kw.Stop()
		cancel()
		if err == nil {
			reading.Wait()
		}
		return nil // the rest of the watcher ends with its connection
	}), nil
}
