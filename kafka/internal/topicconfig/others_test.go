// SPDX-License-Identifier: Apache-2.0

package topicconfig

import (
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestAnotherCreatorsConfigDiffersFromOneThatWasLeftOut(t *testing.T) {
	plain, aged := &control.Log{}, &control.Log{MaxAge: time.Hour}
	if !HasOthers(plain, new(control.NewLogDocument(aged))) {
		t.Error("a config that the request lacks was not noticed")
	}
	if HasOthers(aged, new(control.NewLogDocument(plain))) {
		t.Error("a config that the reply lacks was taken for another creator's")
	}
}
