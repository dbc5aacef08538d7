// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"margay.dev/broker/group"
	"margay.dev/broker/host"
	"margay.dev/broker/internal/delivery/queue"
	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file opens the shards that were added to a queue; see [shard.Adopt].

const (
	// adoptionPause is the least time between two searches for closed shards, which visit every log.
	adoptionPause = 20 * time.Millisecond
	// adoptionRetry follows a failed attempt.
	adoptionRetry = 100 * time.Millisecond
	// adoptionWait bounds the wait for a commit, which delays the next attempt for the queue's other shards.
	adoptionWait = time.Second
	// adoptionPatience is how long attempts fail before the log says so. Elections cause shorter failures.
	adoptionPatience = 10 * time.Second
)

// isGrownQueue reports whether shards that must adopt groups have been added to a log, or are about to be.
func isGrownQueue(info *control.Log) bool {
	return keysMoved(info) && info.Keep == control.KeepUnsettled
}

// ShardsBeforeCommand returns [group.Command.Shards], from format version 10. If the command acts on the backlog,
// that is the log's present number of shards. A later shard gets only messages that were published after the command
// began, so neither the command nor its retry may touch them. info may be nil.
func ShardsBeforeCommand(f *wire.GroupCommand, info *control.Log, clustered bool) (uint32, *code.Error) {
	switch {
	case info == nil, f.Shard != 0, !f.ActsOnBacklog():
		return 0, nil
	case info.NextShards != 0 && clustered: // the announced shards may have messages already, or may never exist
		return 0, errAddingShards()
	}
	return uint32(info.Shards), nil
}

// ShardsAfterCommand returns [wire.GroupDone.Shards]. The caller must read info after the command has committed.
// A shard that is missing from it then adopts the command's result, because the control plane adds no shard before
// every broker knows of it.
func ShardsAfterCommand(f *wire.GroupCommand, done *group.Done, info *control.Log, clustered bool) (uint32, *code.Error) {
	switch {
	case done.Shards != 0:
		return done.Shards, nil
	case !isGrownQueue(info): // clients of release 0.14 refuse the field, and may use a grown stream
		return 0, nil
	case f.Shard != 0, len(f.Offsets) > 0: // no added shard copies this command's result
		return 0, nil
	case f.ActsOnBacklog(): // it was applied below format version 10, where no queue grows
		return uint32(info.FirstShards), nil
	case info.NextShards != 0 && clustered: // the announced shards may have adopted already
		return 0, errAddingShards()
	}
	return uint32(info.Shards), nil
}

func errAddingShards() *code.Error {
	return code.New(code.Unavailable, "shards are being added to the log, so the command must be repeated").
		Retry(retryOpening).WithClass(code.ClassUnknown)
}

// closedShards returns the closed shards of a log that this broker leads. rl may be nil.
func closedShards(rl *router.Log) []*host.Shard {
	if !isGrownQueue(infoOf(rl)) {
		return nil
	}
	return slices.DeleteFunc(localShards(rl), func(s *host.Shard) bool { return !s.View().Closed })
}

// adoptAll opens this broker's closed shards until ctx ends. It takes them from the routing table, so a single node
// reports a shard with each command before that shard reads the groups.
func (s *Server) adoptAll(ctx context.Context) {
	var workers sync.WaitGroup
	defer workers.Wait()
	var working sync.Map // ids of the logs that have a worker
	ended := make(chan struct{}, 1)
	for {
		changed := s.cfg.Table.Changed()
		for rl := range s.cfg.Table.Load().All() {
			if len(closedShards(rl)) == 0 {
				continue
			}
			if _, busy := working.LoadOrStore(rl.ID, true); !busy {
				workers.Go(func() {
					s.adoptUntilOpen(ctx, rl.ID)
					working.Delete(rl.ID)
					wait.Signal(ended) // a search may have left a newer shard to this worker
				})
			}
		}
		select {
		case <-changed:
		case <-ended:
		case <-ctx.Done():
		}
		if !wait.Sleep(ctx, adoptionPause) {
			return
		}
	}
}

// adoptUntilOpen returns once this broker leads no closed shard of a log, or ctx ends.
func (s *Server) adoptUntilOpen(ctx context.Context, id router.LogID) {
	warnAt := time.Now().Add(adoptionPatience)
	for {
		rl, _ := s.cfg.Table.Load().ByID(id)
		closed := closedShards(rl) // before the read, which must be newer than each shard's leader
		if len(closed) == 0 {
			return
		}
		err := s.adopt(ctx, rl, closed)
		if err == nil {
			continue
		}
		if !wait.Sleep(ctx, adoptionRetry) {
			return
		}
		if time.Now().After(warnAt) {
			s.sampled(s.log, slog.LevelWarn, "added shards cannot copy the groups of shard 0; retrying", "log", rl.Name, "error", err)
			warnAt = time.Now().Add(adoptionPatience)
		}
	}
}

// adopt makes one attempt to open shards of a log.
func (s *Server) adopt(ctx context.Context, rl *router.Log, closed []*host.Shard) error {
	originals, err := s.readOriginals(ctx, rl)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, adoptionWait)
	defer cancel()
	var all errgroup.Group
	for _, target := range closed {
		all.Go(func() error {
			_, err := target.Do(ctx, func(to any) shard.Event { return &shard.Adopt{Groups: originals, To: to} })
			return err
		})
	}
	return all.Wait()
}

// readOriginals returns the committed groups of shard 0. The pages need not be of one moment, because clients
// repeat each command that commits after the first.
func (s *Server) readOriginals(ctx context.Context, rl *router.Log) (originals []group.Original, _ error) {
	query := wire.GroupQuery{Log: batch.LogID(rl.ID), Limit: wire.MaxGroupInfos}
	for {
		page, err := s.queryFirstShard(ctx, rl, &query)
		if err != nil {
			return nil, err
		}
		for i := range page.Infos {
			x := &page.Infos[i]
			originals = append(originals, group.Original{ID: x.ID, Name: x.Name, Settings: x.Settings})
			query.After = x.Name
		}
		if !page.More {
			return originals, nil
		}
	}
}

// queryFirstShard asks the leader of shard 0, which may be this broker.
func (s *Server) queryFirstShard(ctx context.Context, rl *router.Log, query *wire.GroupQuery) (*wire.GroupInfos, error) {
	first, refused := led(s.cfg.Table.Load(), query.Log, 0)
	if refused != nil && refused.Code == code.NotLeader {
		page := &wire.GroupInfos{}
		return page, s.callLeader(ctx, &rl.Shards[0], query, page)
	}
	if refused != nil {
		return nil, refused
	}
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	page, err := queue.PermittedInfos(ctx, first, query, nil)
	return page, checkRead(first, err) // a replaced leader may lack a group
}

// mayQuery is like mayGroupOfKeys. It also lets another broker list the groups of a grown queue's first shard.
func (l *lane) mayQuery(f *wire.GroupQuery) (_ *host.Shard, patterns []string, _ error) {
	m := l.conn.srv.cfg.Table.Load()
	if !l.conn.fromBroker() || f.Shard != 0 || !isGrownQueue(logOf(m, f.Log)) {
		return l.mayGroupOfKeys(f.Log, f.Shard)
	}
	s, refused := led(m, f.Log, 0)
	if refused != nil {
		return nil, nil, refused
	}
	return s, nil, nil
}
