// SPDX-License-Identifier: Apache-2.0

package session

import (
	"testing"
	"time"

	"margay.dev/wire"
)

func TestEmptyPartAfterAPauseDoesNotResetTheLane(t *testing.T) {
	both(t, func(t *testing.T, tr transport) {
		l := open(t, tr.listen(t, Config{}, echo).connect(Config{}))
		if _, _, err := ask(l, 1, []byte("first")); err != nil {
			t.Fatal(err)
		}
		if q, ok := l.stream.(*quicStream); ok {
			_ = q.s.SetWriteDeadline(time.Now()) // as the previous write leaves it after a pause
		}
		if err := l.Write(nil, wire.AppendFrame(nil, 2, &wire.Leave{})); err != nil {
			t.Fatal(err)
		}
		if h, err := l.ReadHeader(); err != nil || h.Corr != 2 {
			t.Fatalf("the echo is %+v, %v", h, err)
		}
	})
}
