// SPDX-License-Identifier: Apache-2.0

package latecollect

import (
	"os"
	"runtime"
	"runtime/metrics"
	"testing"
	"time"
)

func TestFirstCollectionRestoresTheUsualPace(t *testing.T) {
	if os.Getenv("GOGC") != "" {
		t.Skip("GOGC is set")
	}
	runtime.GC()
	percent := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	for end := time.Now().Add(time.Minute); time.Now().Before(end); runtime.Gosched() {
		if metrics.Read(percent); percent[0].Value.Uint64() == 100 {
			return
		}
	}
	t.Errorf("GOGC is still %d", percent[0].Value.Uint64())
}
