// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"path"
	"slices"
	"strings"

	"margay.dev/node"
	"margay.dev/storage"
	"margay.dev/storage/tier"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/shardcopy"
	"margay.dev/transfer/standby"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// shardLog is what a broker would find in a shard's files.
type shardLog struct {
	length, nextOffset uint64
	start, firstLocal  uint64 // sequences; the batches between them are only in objects
	records            uint32 // checksum of the keys and values in the segments
}

// readShard opens a shard as a broker does, and reads every batch and every object that it needs.
func readShard(fsys vfs.FS, dir string, ref control.ShardRef) (l shardLog, _ error) {
	var needed storage.StartFinder
	options := storage.Options{FS: fsys, Dir: path.Join(dir, "shards", ref.Log.String(), fmt.Sprint(ref.Shard)), ID: ref.Log, Shard: ref.Shard}
	log, _, err := storage.Open(options, needed.Visit)
	if errors.Is(err, storage.ErrNotExist) {
		return l, nil
	}
	if err != nil {
		return l, err
	}
	defer log.Close()
	s := log.State()
	l = shardLog{length: s.Length, nextOffset: s.NextOffset, firstLocal: s.StartSequence}
	err = storage.Walk(log, s.StartSequence, s.Length, func(_ uint64, run []byte) error {
		for len(run) > 0 {
			b, err := batch.CheckStored(run)
			if err != nil {
				return err
			}
			l.add(b)
			run = run[len(b):]
		}
		return nil
	})
	return l, errors.Join(err, log.CheckStart(needed.Start), checkObjects(fsys, dir, ref, l))
}

func (l *shardLog) add(b batch.Batch) {
	entries, _ := b.Entries()
	var start batch.LogStart
	for _, e := range entries {
		if e, ok := e.(batch.LogStart); ok {
			start = e // only the last of a batch is the log's
		}
	}
	l.start = max(l.start, start.Sequence)
	if b.IsControl() {
		return
	}
	records := b.Records()
	var r batch.Record
	for more, _ := records.Next(&r); more; more, _ = records.Next(&r) {
		l.records = crc32.Update(l.records, crc32.IEEETable, slices.Concat(r.Key, r.Value))
	}
}

func checkObjects(fsys vfs.FS, dir string, ref control.ShardRef, l shardLog) error {
	store, covered := node.DefaultTierDir(dir), l.start
	objects, _ := tier.NewDir(fsys, store).List(context.Background(), tier.ShardPrefix(ref.Log, ref.Shard))
	for _, o := range objects {
		name, ok := tier.ParseName(o.Name)
		if !ok {
			continue
		}
		if err := shardcopy.VerifyObject(fsys, path.Join(store, o.Name), name, func(int) error { return nil }); err != nil {
			return err
		}
		if name.From <= covered {
			covered = max(covered, name.To)
		}
	}
	if covered < l.firstLocal {
		return fmt.Errorf("neither a segment nor an object has batch %d", covered)
	}
	return nil
}

// checkCopy checks that a standby's directory has all that its state claims, and that this is at least what
// an earlier state has claimed. It ignores shards that have stopped, if mayStop.
func checkCopy(fsys vfs.FS, dir string, earlier *standby.State, mayStop bool) error {
	d, err := standby.Open(fsys, dir)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.Settle(); err != nil {
		return err
	}
	state := d.State()
	if state.Catalog.Version < earlier.Catalog.Version || state.CatalogAsOf.Before(earlier.CatalogAsOf) {
		return fmt.Errorf("the catalog is as of %v, but was as of %v", state.CatalogAsOf, earlier.CatalogAsOf)
	}
	for _, s := range state.Shards {
		if s.Diverged && mayStop {
			continue
		}
		if err := checkShard(fsys, dir, s, earlier); err != nil {
			return fmt.Errorf("%s: %w", s.Log, err)
		}
	}
	return nil
}

func checkShard(fsys vfs.FS, dir string, s standby.Shard, earlier *standby.State) error {
	if s.Diverged {
		return fmt.Errorf("it has stopped: %s", s.Problem)
	}
	for _, was := range earlier.Shards {
		if was.Ref == s.Ref && (s.Length < was.Length || s.AsOf.Before(was.AsOf)) {
			return fmt.Errorf("it has %d batches as of %v, but had %d as of %v", s.Length, s.AsOf, was.Length, was.AsOf)
		}
	}
	l, err := readShard(fsys, dir, s.Ref)
	if err == nil && (l.length != s.Length || l.nextOffset != s.NextOffset) {
		err = fmt.Errorf("the files have %+v, but the state claims %+v", l, s)
	}
	return err
}

// checkNoStrays returns an error if a standby has files of a log that its state does not name. Nothing
// would ever delete them.
func checkNoStrays(fsys vfs.FS, dir string, s *standby.State) error {
	known := map[string]bool{}
	for _, l := range s.Logs {
		known[l.ID.String()] = true
	}
	for _, l := range s.Deleted {
		known[l.ID.String()] = true
	}
	for _, parent := range []string{path.Join(dir, "shards"), node.DefaultTierDir(dir)} {
		ids, _ := fsys.List(parent)
		for _, id := range ids {
			if !known[id] {
				return fmt.Errorf("%s has the unknown log %s", parent, id)
			}
		}
	}
	return nil
}

var errNoNode = errors.New("no node starts with the directory's data")

// describeNode describes the data that a node would start with. If it would refuse the directory, or if that
// is empty, the error is errNoNode.
func describeNode(fsys vfs.FS, dir string) (string, error) {
	id, err := storage.ReadIdentity(fsys, dir)
	if errors.Is(err, storage.ErrIncomplete) || errors.Is(err, storage.ErrNotExist) {
		return "", errNoNode
	}
	if err != nil {
		return "", err
	}
	d, err := storage.OpenDir(fsys, dir, id)
	if err != nil {
		return "", err
	}
	defer d.Close()
	lines := []string{
		fmt.Sprint("format ", d.Format()),
		fmt.Sprint("control ", slices.Sorted(maps.Keys(filesOf(fsys, path.Join(dir, "control"))))),
		fmt.Sprint("store claimed ", disk.Exists(fsys, path.Join(node.DefaultTierDir(dir), "OWNER"))),
	}
	refs, err := d.List()
	if err != nil {
		return "", err
	}
	for _, ref := range refs {
		made, _ := d.Made(ref.Log, ref.Shard)
		l, err := readShard(fsys, dir, control.ShardRef(ref))
		if err != nil {
			return "", err
		}
		// The length is left out, because a repeated promotion may open one more generation.
		lines = append(lines, fmt.Sprintf("%v made %t, offsets below %d, records %08x", ref, made, l.nextOffset, l.records))
	}
	return strings.Join(lines, "\n"), nil
}

// checkNode returns errNoNode, or an error unless [describeNode] returns want.
func checkNode(fsys vfs.FS, dir, want string) error {
	got, err := describeNode(fsys, dir)
	if err == nil && got != want {
		err = fmt.Errorf("a node would start with\n%s\nwant\n%s", got, want)
	}
	return err
}
