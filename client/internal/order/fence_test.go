// SPDX-License-Identifier: Apache-2.0

package order

import (
	"testing"
	"time"

	"margay.dev/wire/code"
)

func TestConflictAfterALostAttemptNeedsAFence(t *testing.T) {
	conflict := func() *code.Error {
		return code.New(code.Conflict, "held").With(code.DetailLatest, 1).With(code.DetailIndex, 0)
	}
	for name, x := range map[string]struct {
		rig       *rig
		responses []*code.Error
		want      code.Code
	}{
		"fenced":         {newRig(true), []*code.Error{conflict(), conflict().With(code.DetailLastSequence, 1)}, code.Conflict},
		"named producer": {newNamed(nil), []*code.Error{conflict()}, code.OutcomeUnknown},
	} {
		r := x.rig
		r.line.Up()
		v := r.push(time.Hour)
		r.write()
		r.lose(0)
		r.line.Up()
		for n, response := range x.responses {
			it, ok := r.line.Take(r.now)
			if !ok || it.Attempt != uint32(n) {
				t.Fatalf("%s: retry %d is %+v", name, n, it)
			}
			if err := r.line.Fence(it.Ticket, response); err != nil {
				r.line.Failed(it.Ticket, err, r.now)
			}
		}
		r.collect()
		if got := r.fate[v]; got == nil || got.Code != x.want || (got.Class == code.ClassUnknown) != (x.want == code.OutcomeUnknown) {
			t.Errorf("%s: got %v, want %v", name, got, x.want)
		}
	}
}
