// SPDX-License-Identifier: Apache-2.0

package await_test

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/await"
)

// fatal records how a test would have ended.
type fatal struct {
	testing.TB
	message string
}

func (f *fatal) Fatalf(format string, args ...any) {
	f.message = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestTimeoutNamesTheConditionAndTheLastError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, tries, ended := &fatal{TB: t}, 0, make(chan struct{})
		go func() {
			defer close(ended)
			await.Poll{Every: 2 * time.Second, Limit: 3 * time.Second}.NoError(f, "a leader", func() error {
				tries++
				return fmt.Errorf("attempt %d", tries)
			})
		}()
		<-ended
		if want := "waited 3s for: a leader: attempt 3"; f.message != want {
			t.Fatalf("got %q, want %q", f.message, want)
		}
	})
}
