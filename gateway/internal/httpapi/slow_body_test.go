// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"io"
	"testing"
	"time"

	"margay.dev/wire/wait"
)

func TestBodyTimesOutOnlyIfItStalls(t *testing.T) {
	const timeout = 3 * time.Second
	f := start(t, Config{StallTimeout: timeout})
	for size, want := range map[int]int{wait.Step: 200, 1: 400} {
		body, w := io.Pipe()
		go func() {
			defer w.Close()
			for range 40 {
				w.Write(make([]byte, size))
				time.Sleep(timeout / 30)
			}
		}()
		res := f.send(post, body)
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("in parts of %d bytes: %s", size, res.Status)
		}
	}
}
