// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"time"

	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/copies"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

// This file copies the objects of tiered shards. They have connections of their own, so that a slow store
// holds up no feed.

const (
	fetchers = 4
	// fetcherIdle is how long a fetcher keeps an unused connection.
	fetcherIdle = 5 * time.Second
)

type fetches struct {
	jobs     chan fetch
	inFlight map[tier.Name]bool
	needy    map[*shard]bool // shards that may lack objects
}

type fetch struct {
	name   tier.Name
	size   int64
	broker string
}

func (job fetch) shard() control.ShardRef {
	return control.ShardRef{Log: job.name.Log, Shard: job.name.Shard}
}

func newFetches() fetches {
	return fetches{jobs: make(chan fetch, fetchers), inFlight: map[tier.Name]bool{}, needy: map[*shard]bool{}}
}

func (f *follower) onRow(s *shard, e *wire.CopyEvent) error {
	name, err := shardcopy.ObjectOf(e)
	if err != nil {
		return err
	}
	s.tiered = true
	if e.Kind == wire.FeedObjectGone {
		s.gone(name)
		delete(s.sizes, name)
		return nil
	}
	if info, err := f.root.fsys.Stat(f.root.object(name)); err == nil && uint64(info.Size) == e.Value {
		f.commits.unflushed[f.root.objects(s.ref)] = true // an earlier run may have been killed before that
		return nil
	}
	s.lack(name)
	if s.sizes == nil {
		s.sizes = map[tier.Name]int64{}
	}
	s.sizes[name] = int64(e.Value)
	f.fetches.needy[s] = true
	return nil
}

func (f *follower) startFetches() {
	for s := range f.fetches.needy {
		if len(s.missing) == 0 {
			delete(f.fetches.needy, s)
		}
		if time.Now().Before(s.retryAt) {
			continue
		}
		for _, name := range s.missing {
			if len(f.fetches.inFlight) == fetchers {
				return
			}
			if f.fetches.inFlight[name] {
				continue
			}
			job := fetch{name: name, size: s.sizes[name], broker: s.link.broker}
			free := f.freeForObjects()
			if f.space.fetching > 0 && !f.fits(free, job.size, diskReserve) { // those bytes may count twice
				return
			}
			if !f.admit(s, free, job.size) {
				break
			}
			f.space.fetching += job.size
			f.fetches.inFlight[name] = true
			f.fetches.jobs <- job
		}
	}
}

func (f *follower) onFetched(job fetch, err error) error {
	delete(f.fetches.inFlight, job.name)
	f.space.fetching -= job.size
	f.measureSpace()
	s := f.shards[job.shard()]
	switch {
	case disk.IsFull(err):
		return err
	case s == nil, s.link == nil:
	case err == nil:
		s.fetched(job.name)
		delete(s.sizes, job.name)
		s.problem = ""
		if s.reachedAt != 0 {
			f.noteSated(s)
		}
		f.changed(s)
	default:
		if _, needed := s.find(job.name); needed {
			s.problem, s.retryAt = "copy an object: "+err.Error(), time.Now().Add(retryPause)
			f.changed(s)
		}
	}
	f.startFetches()
	return nil
}

// fetcher has the connections of one goroutine, by broker.
type fetcher map[string]*copies.Stream

func (streams fetcher) close() {
	for _, s := range streams {
		s.Close()
	}
	clear(streams)
}

func (f *follower) fetchObjects(ctx context.Context) {
	streams := fetcher{}
	defer streams.close()
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(fetcherIdle):
			streams.close()
		case job := <-f.fetches.jobs:
			err := f.fetchObject(ctx, streams, job)
			if err != nil {
				streams.close()
			}
			f.post(ctx, func() error { return f.onFetched(job, err) })
		}
	}
}

func (f *follower) fetchObject(ctx context.Context, streams fetcher, job fetch) error {
	if streams[job.broker] == nil {
		s, err := f.Source.Dial(ctx, job.broker)
		if err != nil {
			return err
		}
		streams[job.broker] = s
	}
	dir := f.root.objects(job.shard())
	if err := f.root.makeDir(dir); err != nil {
		return err
	}
	count := func(n int) { f.objectBytes.Add(uint64(n)) }
	err := shardcopy.FetchObject(ctx, streams[job.broker], job.name, f.root.fsys, f.root.object(job.name), count)
	return errors.Join(err, disk.Flush(f.root.fsys, dir))
}

// sweep deletes a shard's objects that end at or before a log start that is in the ledger.
func (f *follower) sweep(s *shard, start uint64) error {
	if !s.tiered || start <= s.swept {
		return nil
	}
	s.swept = start
	dir := f.root.objects(s.ref)
	files, err := disk.List(f.root.fsys, dir)
	for _, file := range files {
		name, ok := tier.ParseName(tier.ShardPrefix(s.ref.Log, s.ref.Shard) + strings.TrimSuffix(file, vfs.TempSuffix))
		if ok && name.To <= start {
			err = errors.Join(err, disk.RemoveAll(f.root.fsys, filepath.Join(dir, file)))
		}
	}
	return err
}
