// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"sync"
	"testing"
	"testing/synctest"

	"margay.dev/kafka/internal/errcode"
)

func TestConditionalCommit(t *testing.T) {
	withRig(t, func(r *rig) {
		ctx := r.t.Context()
		read := func() string {
			version, failure := r.Version(ctx, readers)
			r.code("read the version", failure, errcode.None)
			return version
		}
		commitIf := func(version string, offset int64) int16 {
			return r.CommitIf(ctx, readers, outside, Offsets{first: {Topic: "t", Offset: offset}}, version)
		}
		absent := read()
		r.code("a new group", commitIf(absent, 1), errcode.None)
		r.code("a repetition", commitIf(absent, 2), errcode.InvalidUpdateVersion)

		old := read()
		r.code("the same offset again", r.commit(outside, 1), errcode.None)
		r.code("after the same offset", commitIf(old, 2), errcode.InvalidUpdateVersion)
		r.failOver()
		r.code("after a failover", commitIf(old, 2), errcode.InvalidUpdateVersion)
		r.code("the current version", commitIf(read(), 3), errcode.None)
		r.expectOffset(3)

		// While the actor is blocked, both commits queue up for one step.
		current, release := read(), make(chan struct{})
		var conditional int16
		var requests sync.WaitGroup
		for _, request := range []func(){
			func() { callForCode(ctx, r.Shard, readers, func(*actor) int16 { <-release; return errcode.None }) },
			func() { r.commit(outside, 4) },
			func() { conditional = commitIf(current, 5) },
		} {
			requests.Go(request)
			synctest.Wait()
		}
		close(release)
		requests.Wait()
		r.code("after a commit of the same step", conditional, errcode.InvalidUpdateVersion)
		r.expectOffset(4)
	})
}

func TestCommitKeepsTheRecordOfAMove(t *testing.T) {
	withRig(t, func(r *rig) {
		ctx := r.t.Context()
		r.code("the move", r.Commit(ctx, readers, outside, Offsets{first: {Topic: "t", Offset: 1, MovedAt: new(int64(1))}}), errcode.None)
		r.code("a later commit", r.commit(outside, 2), errcode.None)
		r.failOver()
		offsets, _, failure := r.Offsets(ctx, readers)
		r.code("read the offsets", failure, errcode.None)
		if o := offsets[first]; o.Offset != 2 || o.MovedAt == nil || *o.MovedAt != 1 {
			r.t.Errorf("got %+v", o)
		}
	})
}
