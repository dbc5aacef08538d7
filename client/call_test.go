// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"strings"
	"testing"
)

func TestRejectedCallGetsNoAdviceForConditionalWrites(t *testing.T) {
	err := failedCall("sums", Ticket{}, CallRejected, "not a sum")
	if !errors.Is(err, ErrConflict) || !strings.HasSuffix(err.Error(), "was rejected: not a sum") {
		t.Errorf("got %v", err)
	}
}
