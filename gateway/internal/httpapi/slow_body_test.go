// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/wire/wait"
)

func TestBodyTimesOutOnlyIfItStalls(t *testing.T) { simulate(t, testBodyTimesOutOnlyIfItStalls) }

func testBodyTimesOutOnlyIfItStalls(t *testing.T) {
	const timeout = 3 * time.Second
	f := start(t, Config{StallTimeout: timeout})
	var sending sync.WaitGroup
	defer sending.Wait()
	for name, c := range map[string]struct {
		size, want int
		query      string
		headers    []string
	}{
		"a slow body":                           {size: wait.Step, want: 200},
		"a trickle":                             {size: 1, want: 400},
		"a slow body that a retry may overtake": {size: wait.Step, want: 400, headers: []string{"Idempotency-Key", "k"}},
		"a slow numbered write":                 {size: wait.Step, want: 200, query: "?sequence=1", headers: []string{"Idempotency-Key", strings.Repeat("a", 32)}},
	} {
		body, w := io.Pipe()
		go func() {
			defer w.Close()
			for range 40 {
				w.Write(make([]byte, c.size))
				time.Sleep(timeout / 30)
			}
		}()
		sending.Go(func() {
			res, err := f.trySend(post+c.query, body, c.headers...)
			if err != nil { // a refusal closes the connection, and the next write may fail before it is read
				if c.want == 200 {
					t.Errorf("%s: %v", name, err)
				}
				return
			}
			res.Body.Close()
			if res.StatusCode != c.want {
				t.Errorf("%s: %s", name, res.Status)
			}
		})
	}
}
