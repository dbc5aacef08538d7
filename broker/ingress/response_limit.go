// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// repeatWithin is the time that a client may need to open a lane and repeat a request.
const repeatWithin = 10 * time.Second

// errOversized means that a response exceeds the lane's limit. It is no failure: [lane.frameError] turns it
// into [wire.Oversized].
var errOversized = code.New(code.TooLarge, "the response exceeds the lane's limit")

// setResponseLimit serves a ResponseLimit.
func (l *lane) setResponseLimit(_ context.Context, _ uint64, f *wire.ResponseLimit) error {
	if f.Bytes == 0 {
		f = nil
	}
	l.limit.Store(f)
	return nil
}

// checkSize returns errOversized if the client wants a response of this size on another lane. Call it only
// for a read, because the client repeats the request.
func (l *lane) checkSize(response wire.Frame) error {
	if limit := l.limit.Load(); limit != nil && !limit.PerValue && response.Size() > int(limit.Bytes) {
		return errOversized
	}
	return nil
}

// withoutLargeValues removes the values that the client wants on another lane, and returns the frame to send.
func (l *lane) withoutLargeValues(got *wire.Got) wire.Frame {
	var response wire.Frame = got
	limit := l.limit.Load()
	if limit == nil || !limit.PerValue {
		return response
	}
	for i := range got.Entries {
		if e := &got.Entries[i]; len(e.Value)+len(e.Headers) > int(limit.Bytes) {
			e.Kind = wire.EntryKey
			e.Value, e.Headers = nil, nil
			response = (*wire.GotSmall)(got)
		}
	}
	return response
}

// canRepeat reports whether the shard keeps the outcome long enough for the client to ask again.
func (x *awaited) canRepeat() bool {
	return x.answer.Err == nil && x.answer.Outcome.Until-x.shard.Now() >= repeatWithin.Microseconds()
}
