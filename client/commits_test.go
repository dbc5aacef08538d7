// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

func TestCommitAfterATruncationWaitsForTheBroker(t *testing.T) {
	disconnected := commits{stored: map[uint32]uint64{0: 5, 1: 5}}
	disconnected.cut(0, 2)
	send := func(shard uint32) *Error {
		_, err := disconnected.send([]readPosition{{Committing: wire.Committing{Shard: shard, Offset: 5}}}, nil)
		return err
	}
	if err := send(0); err == nil || err.Code != code.Unavailable {
		t.Errorf("the truncated shard: got %v, want Unavailable", err)
	}
	if err := send(1); err != nil {
		t.Errorf("the intact shard: %v", err)
	}
}
