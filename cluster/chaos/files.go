// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// lagTime is how long a replica is down while the two others acknowledge writes.
	lagTime = 1500 * time.Millisecond
	// isolatedStart bounds the wait for a broker that cannot reach any other server.
	isolatedStart = 5 * time.Second
)

// shardCopy is one broker's copy of a shard.
type shardCopy struct {
	log   control.LogDocument
	shard uint32
}

// damage chooses from the segment files of a copy, oldest first, and changes them. It returns which
// it chose.
type damage func(t target, segments []string) (string, error)

func removeSegments(t target, segments []string) (which string, err error) {
	if which = "all"; t.rng.IntN(4) > 0 {
		var segment string
		which, segment = t.pickSegment(segments)
		segments = []string{segment}
	}
	for _, segment := range segments {
		err = errors.Join(err, os.Remove(segment))
	}
	return which, err
}

func truncateSegment(t target, segments []string) (string, error) {
	which, segment := t.pickSegment(segments)
	info, err := os.Stat(segment)
	if err != nil {
		return "", err
	}
	return which, os.Truncate(segment, int64(t.rng.Float64()*float64(info.Size())))
}

func (t target) pickSegment(segments []string) (which, segment string) {
	switch choice, n := t.rng.IntN(3), len(segments); {
	case choice == 0 && n > 1:
		return "oldest", segments[0]
	case choice == 1 && n > 2:
		return "middle", segments[1+t.rng.IntN(n-2)]
	default:
		return "newest", segments[n-1]
	}
}

// onFiles returns a fault that damages each of one broker's copies while it is down.
func onFiles(do damage) func(target, context.Context) (string, error) {
	return func(t target, ctx context.Context) (string, error) {
		t.broker = pick(t.rng, t.shard.Replicas)
		logs, err := t.findLogs(ctx)
		if err != nil {
			return "", err
		}
		lagging, circumstances, err := t.takeDown(ctx)
		if err != nil {
			return "", err
		}
		copies := t.copies(logs)
		counts := map[string]int{}
		for _, c := range copies {
			segments, _ := filepath.Glob(filepath.Join(t.ShardDir(t.broker, c.log, c.shard), "*.seg")) // sorted
			if len(segments) == 0 {
				continue
			}
			which, err := do(t, segments)
			if err != nil {
				return "", err
			}
			counts[which]++
		}
		var parts []string
		for _, which := range slices.Sorted(maps.Keys(counts)) {
			parts = append(parts, fmt.Sprintf("%s in %d", which, counts[which]))
		}
		t.afterwards(func(ctx context.Context) error { return t.leadAndVerify(ctx, copies) })
		return fmt.Sprintf("%s: %s shards%s", t.broker, strings.Join(parts, ", "), circumstances),
			t.Start(ctx, append(lagging, t.broker)...)
	}
}

// rollBack replaces a broker's directory with a copy from its previous run.
func (t target) rollBack(ctx context.Context) (string, error) {
	p, err := t.Process(t.broker)
	if err != nil {
		return "", err
	}
	earlier := p.Data + ".earlier"
	if err := t.Stop(ctx, t.broker); err != nil {
		return "", err
	}
	if err := errors.Join(os.CopyFS(earlier, os.DirFS(p.Data)), t.Start(ctx, t.broker), t.Settle(ctx, t.run.load.logs()...)); err != nil {
		return "", err
	}
	shards, err := t.Await(ctx, t.log, local.Online)
	if err != nil {
		return "", err
	}
	t.shard = shards[t.shard.Shard]
	logs, err := t.findLogs(ctx)
	if err != nil {
		return "", err
	}
	lagging, circumstances, err := t.takeDown(ctx)
	if err != nil {
		return "", err
	}
	if err := errors.Join(os.RemoveAll(p.Data), os.Rename(earlier, p.Data)); err != nil {
		return "", err
	}
	if t.rng.IntN(3) > 0 {
		if err := t.startUnseen(ctx); err != nil {
			return "", err
		}
		circumstances = ", started twice" + circumstances
	}
	copies := t.copies(logs)
	t.afterwards(func(ctx context.Context) error { return t.leadAndVerify(ctx, copies) })
	started := make(chan error)
	go func() { started <- t.Start(ctx, lagging...) }()
	return t.broker + circumstances, errors.Join(t.supervise(ctx), <-started)
}

// startUnseen runs the broker once without any other server noticing, which raises its start count.
func (t target) startUnseen(ctx context.Context) error {
	if err := t.Partition(t.broker, append(without(t.Brokers(), t.broker), t.ControlPlanes()...)...); err != nil {
		return err
	}
	starting, cancel := context.WithTimeout(ctx, isolatedStart)
	defer cancel()
	if err := t.Start(starting, t.broker); err != nil && starting.Err() == nil {
		return err
	}
	return errors.Join(t.Kill(ctx, t.broker), t.Heal())
}

// takeDown ends the broker's process. In two cases of three, it arranges the election in which
// unnoticed damage loses records:
//
//  1. A second replica stops, so that the broker and the third alone hold the next writes.
//  2. The broker stops, and the third is killed until the fault ends.
//  3. The caller damages the broker's files, and starts it together with the lagging replica.
//
// The broker then stops cleanly, because after a crash the loss of its last flushes can pass for a
// torn write.
func (t target) takeDown(ctx context.Context) (lagging []string, circumstances string, err error) {
	others := without(t.shard.Replicas, t.broker)
	if t.rng.IntN(3) == 0 || len(others) != 2 || len(t.shard.Replicas) != 3 {
		return nil, "", t.Kill(ctx, t.broker)
	}
	behind := pick(t.rng, others)
	intact := without(others, behind)[0]
	if err := t.Stop(ctx, behind); err != nil {
		return nil, "", err
	}
	t.run.pause(lagTime)
	return []string{behind}, fmt.Sprintf("; %s lags and %s is down", behind, intact),
		errors.Join(t.Stop(ctx, t.broker), t.Kill(ctx, intact))
}

// findLogs returns the logs in use. Call it before [target.takeDown], which leaves joined nodes
// without a catalog.
func (t target) findLogs(ctx context.Context) (logs []control.LogDocument, err error) {
	for _, name := range t.run.load.logs() {
		log, err := t.run.findLog(ctx, name)
		if err != nil {
			return nil, err
		}
		logs = append(logs, log)
	}
	return logs, nil
}

// copies returns the shards of the logs that have a directory on the broker.
func (t target) copies(logs []control.LogDocument) (copies []shardCopy) {
	for _, log := range logs {
		for shard := range uint32(log.Shards) {
			if _, err := os.Stat(t.ShardDir(t.broker, log, shard)); err == nil {
				copies = append(copies, shardCopy{log, shard})
			}
		}
	}
	return copies
}

// leadAndVerify lets the broker lead its shards, so that damage it has not noticed would spread.
// It then waits until all their replicas have sound files. Otherwise the damage of several rounds
// could add up to a majority.
func (t target) leadAndVerify(ctx context.Context, copies []shardCopy) error {
	for _, c := range copies {
		_, err := t.Control().MoveShard(ctx, c.log.Tenant, c.log.Namespace, c.log.Name, c.shard, control.MoveRequest{Leader: t.broker})
		// The planner may have moved the copy, or be moving it.
		if err != nil && !errors.Is(err, code.Conflict) && !errors.Is(err, code.BadRequest) && client.AsError(err).Class == client.Fatal {
			return err
		}
	}
	if err := t.Settle(ctx, t.run.load.logs()...); err != nil {
		return err
	}
	for _, c := range copies {
		var unsound error
		_, err := t.Await(ctx, c.log.Name, func(s control.ShardDocument) bool {
			if s.Shard != c.shard {
				return true
			}
			unsound = nil
			for _, broker := range s.Replicas {
				unsound = errors.Join(unsound, t.ReadCopy(broker, c.log, c.shard, func(batch.Batch) error { return nil }))
			}
			return unsound == nil && local.Online(s)
		})
		if err != nil {
			return errors.Join(unsound, err)
		}
	}
	return nil
}
