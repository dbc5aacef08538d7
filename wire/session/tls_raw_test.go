// SPDX-License-Identifier: Apache-2.0

package session

import (
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire"
)

// A reader can pass the lane's checks just before Close, and reach the socket while that lingers. If it then
// waited for a mutex, virtual time would stop, and this test would hang.
func TestLateReadOfALingeringSocketFailsAtOnce(t *testing.T) {
	overPipes(t, Config{}, neverRead, func(t *testing.T, b *pipedBroker) {
		c := b.connect(Config{})
		c.(*tlsConn).roundTrip = FarRoundTrip
		for range 50 {
			l := open(t, c)
			_ = l.SendFrame(1, &wire.Ping{})
			l.ExpectBulk()
			time.Sleep(time.Second)
			_ = l.Close()
			synctest.Wait()
			began := time.Now()
			if _, err := l.stream.(*tlsStream).raw.Read(make([]byte, 1)); err == nil || time.Since(began) > 0 {
				t.Fatalf("the read returned %v after %v", err, time.Since(began))
			}
		}
	})
}
