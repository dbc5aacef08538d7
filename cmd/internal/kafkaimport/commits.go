// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/cmd/internal/kafkaimport/remote"
	"margay.dev/cmd/internal/kafkaimport/rules"
	"margay.dev/wire/wait"
)

// commitCopier copies the commits of the source's groups during a run, so that Margay has recent ones if
// the source is lost. Exact ones are the business of [Importer.Move].
type commitCopier struct {
	run  *Run
	seen map[string]seenCommits // by group
}

type seenCommits map[remote.Partition]rules.Seen

func (c *commitCopier) follow(ctx context.Context) {
	failures := 0
	for wait.Sleep(ctx, surveyEvery) {
		err := c.copyAll(ctx)
		if err == nil || ctx.Err() != nil {
			failures = 0
			continue
		}
		if failures++; Refused(err) || time.Duration(failures)*surveyEvery > quietFailures {
			c.run.reportLasting("/commits", "", err) // no topic has that name
		}
	}
}

func (c *commitCopier) copyAll(ctx context.Context) error {
	// The groups of the brokers that respond are worth copying.
	groups, unlisted := c.run.im.source.Groups(ctx)
	after := make([]seenCommits, len(groups))
	err := each(len(groups), groupsAtOnce, func(i int) (err error) {
		after[i], err = c.copyGroup(ctx, groups[i], c.seen[groups[i]])
		return err
	})
	if unlisted == nil || c.seen == nil {
		c.seen = map[string]seenCommits{}
	}
	for i, group := range groups {
		c.seen[group] = after[i]
	}
	return cmp.Or(unlisted, err)
}

// copyGroup returns what to remember of the group, also with an error.
func (c *commitCopier) copyGroup(ctx context.Context, group string, before seenCommits) (seenCommits, error) {
	ctx, cancel := context.WithTimeout(ctx, rules.CopyWithin)
	defer cancel()
	im := c.run.im
	source, err := im.source.Commits(ctx, group)
	if err != nil {
		return before, err
	}
	ends := c.run.ends(source)
	if len(ends) == 0 {
		return before, nil
	}
	copied, err := im.target.Commits(ctx, group)
	if err != nil {
		return before, err
	}
	after, writes := seenCommits{}, map[remote.Partition]rules.Commit{}
	maps.Copy(after, before)
	for p, end := range ends {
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
	if len(writes) == 0 {
		return after, nil
	}
	err = im.target.Commit(ctx, group, writes)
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
