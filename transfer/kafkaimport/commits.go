// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/transfer/kafkaimport/remote"
	"margay.dev/transfer/kafkaimport/rules"
	"margay.dev/wire/wait"
)

// groupTimeout limits how long one group delays the next round.
const groupTimeout = 10 * time.Second

// commitCopier copies the commits of the source's groups during a run, so that Margay has recent ones if
// the source is lost. Only [Importer.Move] makes them exact.
type commitCopier struct {
	run  *Run
	seen map[string]seenCommits // by group
}

type seenCommits map[remote.Partition]rules.Seen

func (c *commitCopier) follow(ctx context.Context) {
	failures := 0
	for wait.Sleep(ctx, listEvery) {
		err := c.copyAll(ctx)
		if err == nil || ctx.Err() != nil {
			failures = 0
			continue
		}
		if failures++; Refused(err) || time.Duration(failures)*listEvery > quietFailures {
			c.run.reportLasting("/commits", "", err) // no topic has that name
		}
	}
}

func (c *commitCopier) copyAll(ctx context.Context) error {
	// The groups of the brokers that respond are worth copying.
	groups, unlisted := c.run.im.source.Groups(ctx)
	after := make([]seenCommits, len(groups))
	err := each(len(groups), groupsAtOnce, func(i int) (err error) {
		after[i], err = c.copyGroup(ctx, groups[i].Name, c.seen[groups[i].Name])
		return err
	})
	if unlisted == nil || c.seen == nil {
		c.seen = map[string]seenCommits{}
	}
	for i, group := range groups {
		c.seen[group.Name] = after[i]
	}
	return cmp.Or(unlisted, err)
}

// copyGroup returns what to remember of the group, also with an error. It reads the source twice:
//
//  1. The first read shows whether the group concerns this run.
//  2. Margay's commits are read, together with the condition for the write.
//  3. If a write is due, the second read supplies its offsets. They are then at least as recent as those of any
//     move before step 2, and any later move fails the condition.
func (c *commitCopier) copyGroup(ctx context.Context, group string, before seenCommits) (seenCommits, error) {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	im := c.run.im
	source, err := im.source.Commits(ctx, group)
	if remote.HasCode(err, kerr.InvalidGroupID.Code) { // no consumer can read its offsets
		return before, nil
	}
	if err != nil || len(c.run.ends(source)) == 0 {
		return before, err
	}
	copied, err := im.target.Commits(ctx, group)
	switch {
	case remote.HasCode(err, kerr.InvalidGroupID.Code):
		if before == nil { // the first look
			im.warn("", "%v", refusedName(group))
		}
		return seenCommits{}, nil
	case err != nil:
		return before, err
	case copied.Moved(): // the source no longer counts
		return before, nil
	}
	after, writes := c.decide(before, source, copied)
	if len(writes) > 0 {
		if source, err = im.source.Commits(ctx, group); err != nil {
			return before, err
		}
		after, writes = c.decide(before, source, copied)
	}
	if len(writes) == 0 {
		return after, nil
	}
	err = im.target.Commit(ctx, group, copied, writes)
	if hasMembers(err) { // they own the group's commits
		for p := range writes {
			delete(after, p)
		}
		return after, nil
	}
	if err != nil {
		return before, err
	}
	return after, nil
}

// decide returns the commits to write, and what to remember once they are written.
func (c *commitCopier) decide(before seenCommits, source, copied remote.Commits) (after seenCommits, writes map[remote.Partition]rules.Commit) {
	after, writes = seenCommits{}, map[remote.Partition]rules.Commit{}
	maps.Copy(after, before)
	for p, end := range c.run.ends(source) {
		if slices.Contains(copied.Pending, p) { // a transaction in Margay: the group has moved
			continue
		}
		var last *rules.Seen
		if seen, known := before[p]; known {
			last = &seen
		}
		var write bool
		if write, after[p] = rules.Follow(last, rules.Seen{Source: source.At(p), Copy: copied.At(p)}, end); write {
			writes[p] = source.At(p)
		}
	}
	return after, writes
}

// hasMembers reports whether Margay has refused a commit because the group has members.
func hasMembers(err error) bool {
	return remote.HasCode(err, kerr.UnknownMemberID.Code, kerr.IllegalGeneration.Code, kerr.RebalanceInProgress.Code)
}

// ends returns the copy's end in each partition that has one of the commits and is being copied.
func (r *Run) ends(commits remote.Commits) map[remote.Partition]int64 {
	ends := map[remote.Partition]int64{}
	r.mu.Lock()
	defer r.mu.Unlock()
	for p := range commits.Stable {
		t := r.topics[p.Topic]
		if t == nil {
			continue
		}
		if active := t.active(); p.Index >= 0 && int(p.Index) < len(active) && active[p.Index].copied.Load() >= 0 {
			ends[p] = active[p.Index].copied.Load()
		}
	}
	return ends
}
