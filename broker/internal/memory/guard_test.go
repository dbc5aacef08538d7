// SPDX-License-Identifier: Apache-2.0

package memory

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/code"
)

func TestGuardRefusesAndRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard(100 << 20)
		go g.Run(t.Context())

		first := make([]byte, 60<<20)
		runtime.GC()
		time.Sleep(time.Second)
		if err := g.AdmitPublish(); err == nil || err.Code != code.Overloaded || g.AdmitClient() != nil {
			t.Errorf("at 60%%: publish %v, client %v", err, g.AdmitClient())
		}
		second := make([]byte, 20<<20)
		time.Sleep(2 * burst)
		if err := g.AdmitClient(); err == nil || err.Code != code.TooMany {
			t.Errorf("at 80%%: client %v", err)
		}
		runtime.KeepAlive(first)
		runtime.KeepAlive(second)

		time.Sleep(2 * time.Second)
		if err := g.AdmitPublish(); err != nil {
			t.Errorf("after the memory was freed: %v", err)
		}
	})
}
