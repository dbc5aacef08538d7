// SPDX-License-Identifier: Apache-2.0

package replay

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"margay.dev/internal/brokerapi"
	"margay.dev/transfer/promote"
	"margay.dev/wire/control"
)

// This file decides which offsets go to which log. It is pure.

// Errors of options that do not fit the source or the target. Nothing has been published.
var (
	ErrMismatch = errors.New("the source and the target do not fit")
	ErrNoLog    = errors.New("no such log")
)

// endless is the end of a range that includes all later offsets.
const endless = math.MaxUint64

// job is the work for one log of the source.
type job struct {
	source   *sourceLog
	target   *control.Log // nil if there is none
	noTarget string       // why, and what to do about it
	ranges   []Offsets
	// purpose tells apart the runs that select other records of a shard, because each needs its own producer.
	purpose string
	result  Result
}

// continued reports whether the target is the source's log, so that the two share their earlier offsets.
func (j *job) continued() bool { return j.target.ID == j.source.id }

func plan(src *source, target *brokerapi.Snapshot, o *Options) ([]*job, error) {
	if err := checkSites(src.history, historyOf(target), o.After); err != nil {
		return nil, err
	}
	logs, err := selectLogs(src, target, o)
	if err != nil {
		return nil, err
	}
	var jobs []*job
	for _, l := range logs {
		j := &job{source: l, result: Result{Log: l.label()}}
		if o.After != nil {
			j.planLost(target, o.After)
		} else if err := j.planNamed(target, o); err != nil {
			return nil, err
		}
		if err := j.checkPartitioner(); err != nil {
			return nil, err
		}
		if j.target != nil {
			j.result.Into = j.target.FullName()
		}
		jobs = append(jobs, j)
	}
	return jobs, nil
}

// checkPartitioner refuses a target that has the source's number of shards, but another hash. Its keys would
// scatter the records that a shard key has kept in one shard, and so in order.
func (j *job) checkPartitioner() error {
	from, to := j.source.settings, j.target
	switch {
	case from == nil, to == nil: // there is nothing to compare
		return nil
	case to.Keep == control.KeepNewest: // a cache has no order among its keys
		return nil
	case to.Shards == 1: // no hash is used
		return nil
	case from.Shards != to.Shards: // the operator has chosen to move the records
		return nil
	case from.Partitioner == to.Partitioner:
		return nil
	}
	return fmt.Errorf("%w: %s has another partitioner than the source, so records would change shards and lose their order; "+
		"replay into a log created with --shards %d --partitioner %s",
		ErrMismatch, to.FullName(), from.Shards, cmp.Or(from.Partitioner, control.PartitionerXXH64))
}

// checkSites refuses to take a site's own records for lost ones. Both sites have records at those offsets.
func checkSites(source, target history, after *promote.Report) error {
	switch {
	case after == nil:
		return nil
	case source.cluster == "":
		return fmt.Errorf("%w: the directories have no catalog", ErrMismatch)
	case source.cluster != after.Cluster || target.cluster != after.Cluster:
		return fmt.Errorf("%w: the report is of cluster %q, the directories of %q, and the context of %q",
			ErrMismatch, after.Cluster, source.cluster, target.cluster)
	case target.restored <= source.restored:
		return fmt.Errorf("%w: the context's site was not promoted from these directories; give the old primary's, and the new site's context",
			ErrMismatch)
	}
	return nil
}

// selectLogs returns the source's logs that the options select, in order of name.
func selectLogs(src *source, target *brokerapi.Snapshot, o *Options) ([]*sourceLog, error) {
	all := slices.SortedFunc(maps.Values(src.logs), func(a, b *sourceLog) int {
		return cmp.Or(cmp.Compare(a.label(), b.label()), cmp.Compare(a.id.String(), b.id.String()))
	})
	all = slices.DeleteFunc(all, func(l *sourceLog) bool {
		// Kafka's groups and transactions refer to offsets, which a replay changes.
		internal := l.settings != nil && l.settings.System()
		return internal || (l.deleted && o.After != nil)
	})
	if len(o.Logs) == 0 {
		return all, nil
	}
	var selected []*sourceLog
	for _, name := range o.Logs {
		found := slices.DeleteFunc(slices.Clone(all), func(l *sourceLog) bool { return l.name != name && l.id.String() != name })
		if len(found) > 1 && o.Offsets != nil { // a repair is of the log that exists
			found = slices.DeleteFunc(found, func(l *sourceLog) bool { return l.deleted })
		} else if len(found) > 1 { // a standby also has the log that has replaced a deleted one
			found = slices.DeleteFunc(found, func(l *sourceLog) bool { return byID(target, l) != nil })
		}
		switch {
		case len(found) == 0:
			return nil, fmt.Errorf("%w in the directories: %s", ErrNoLog, name)
		case len(found) > 1:
			var ids []string
			for _, l := range found {
				ids = append(ids, l.id.String())
			}
			return nil, fmt.Errorf("%w: several logs were named %s, so give one of the ids %s", ErrMismatch, name, strings.Join(ids, ", "))
		case !slices.Contains(selected, found[0]):
			selected = append(selected, found[0])
		}
	}
	return selected, nil
}

func findLog(s *brokerapi.Snapshot, match func(control.Log) bool) *control.Log {
	if i := slices.IndexFunc(s.Logs, match); i >= 0 {
		return &s.Logs[i]
	}
	return nil
}

func byID(s *brokerapi.Snapshot, l *sourceLog) *control.Log {
	return findLog(s, func(other control.Log) bool { return other.ID == l.id })
}

func byName(s *brokerapi.Snapshot, name string) *control.Log {
	return findLog(s, func(l control.Log) bool { return l.FullName() == name })
}

// selectAll selects every record. Its purpose is the same with and without a report.
func (j *job) selectAll() {
	j.purpose = "all"
	for _, shard := range j.source.shards() {
		j.ranges = append(j.ranges, Offsets{Shard: shard, To: endless})
	}
}

// planLost selects the records that a promotion lacks.
func (j *job) planLost(target *brokerapi.Snapshot, after *promote.Report) {
	if j.target = byID(target, j.source); j.target == nil {
		j.planUnknown(target, after)
		return
	}
	ends := map[uint32]promote.Shard{}
	for _, s := range after.Shards {
		if s.Log == j.target.FullName() {
			ends[s.Shard] = s
		}
	}
	j.purpose = fmt.Sprint("after ", after.Time.UnixMicro())
	j.checkCopies(ends)
	for _, shard := range j.source.shards() {
		end := ends[shard] // zero for a shard that was added too late for the standby
		if end.Damaged || end.Diverged {
			j.result.problem("shard %d: the standby had stopped following it, so the lost offsets are unknown; "+
				"replay the log into a new one, with --log and --into instead of --after", shard)
			continue
		}
		j.ranges = append(j.ranges, Offsets{Shard: shard, From: end.NextOffset, To: endless})
	}
}

// checkCopies reports the shards of which the directories hold no majority. Only a majority is sure to have a
// copy with every committed record.
func (j *job) checkCopies(ends map[uint32]promote.Shard) {
	l := j.source.settings
	if l == nil {
		return
	}
	for shard := range uint32(l.Shards) {
		copies := len(j.source.copies[shard])
		mayBeEmpty := copies == 0 && ends[shard].NextOffset == 0 // a shard has no files until it is written
		if copies <= l.Replicas/2 && !mayBeEmpty {
			j.result.problem("shard %d: the directories have only %d of its %d copies, so its last writes may be missing; "+
				"add the directories of the other brokers", shard, copies, l.Replicas)
		}
	}
}

// planUnknown plans for a log whose id the promoted site lacks.
func (j *job) planUnknown(target *brokerapi.Snapshot, after *promote.Report) {
	j.selectAll()
	name := j.source.name
	switch {
	case name == "":
		j.noTarget = "no catalog has its name; to keep it, use --log and --into instead of --after"
	// Either site may have deleted the log of that name, and only an operator knows which is wanted.
	case slices.ContainsFunc(after.Shards, func(s promote.Shard) bool { return s.Log == name }):
		j.noTarget = "one of the sites has deleted the log of that name; to keep this one, use --log instead of --after"
	default:
		j.target = byName(target, name)
		j.noTarget = "it was created too late for the standby; create it at the new site, and repeat the command"
	}
}

// planNamed selects a whole log, or the range of a repair.
func (j *job) planNamed(target *brokerapi.Snapshot, o *Options) error {
	name := cmp.Or(o.Into, j.source.name)
	if name == "" {
		return fmt.Errorf("%w: the directories do not have the name of log %s, so give --into", ErrMismatch, j.source.id)
	}
	j.target = byName(target, name)
	switch {
	case j.target == nil:
		return fmt.Errorf("%w at the context's site: %s", ErrNoLog, name)
	case j.source.settings != nil && j.source.settings.Storage == control.StorageMemory:
		// A success would suggest that the log can be deleted and replayed.
		return fmt.Errorf("%w: %s is stored in memory, so the directories have none of its records", ErrMismatch, j.source.label())
	case o.Offsets == nil && j.continued():
		return fmt.Errorf("%w: %s is the same log in both, so it would get its records twice; give --after, --offsets or --into", ErrMismatch, name)
	case o.Offsets == nil:
		j.selectAll()
		return nil
	case j.source.copies[o.Offsets.Shard] == nil:
		return fmt.Errorf("%w: the directories have no shard %d of %s", ErrMismatch, o.Offsets.Shard, j.source.label())
	case j.continued() && int(o.Offsets.Shard) >= j.target.Shards:
		return fmt.Errorf("%w: the context's site has no shard %d of %s", ErrMismatch, o.Offsets.Shard, name)
	}
	j.purpose = fmt.Sprint("offsets ", o.Offsets.From, o.Offsets.To)
	j.ranges = []Offsets{*o.Offsets}
	if j.continued() && j.target.Keep == control.KeepNewest {
		// A deleted segment also had relocated records, with older offsets. The versions show which are missing.
		j.ranges[0].From, j.ranges[0].To = 0, endless
	}
	return nil
}
