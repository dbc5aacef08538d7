// SPDX-License-Identifier: Apache-2.0

package queue

import (
	"context"
	"errors"
	"math"

	"margay.dev/broker/group"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// longestFirst responds to a request with [wire.Browse.LongestFirst].
func (b *browser) longestFirst(ctx context.Context) (*wire.Browsed, error) {
	rank, offset := int64(math.MinInt64), uint64(0)
	if b.f.HasAfter {
		rank, offset = b.f.AfterRank, b.f.After
	}
	// The client continues after the last message, so a response with More must have one. The loop repeats only
	// if the log has deleted the messages in flight that it tried to read.
	for {
		more := false
		list, err := b.choose(ctx, func(v *group.View) (list []group.Standing) {
			list, more = v.Running(b.f.Group, rank, offset, int(b.f.Limit))
			return list
		})
		if err != nil {
			return nil, err
		}
		stopped, err := b.eachFound(ctx, func(i int) bool { return b.message(&list[i]) })
		progressed := len(b.out.Messages) > 0
		switch {
		case errors.Is(err, code.Unavailable) && progressed: // the next request reports it
			stopped = true
		case err != nil:
			return nil, err
		}
		b.out.More = more || stopped
		if progressed || !b.out.More {
			return b.out, nil
		}
		for _, st := range list { // b.out.Next is the last one that was tried
			if st.Offset == b.out.Next {
				tried := wire.BrowsedMessage{At: st.Started}
				rank, offset = tried.StartRank(), st.Offset
			}
		}
	}
}
