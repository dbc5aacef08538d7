// SPDX-License-Identifier: Apache-2.0

package deploytest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// acknowledged is a record, and the position that its acknowledgment gave.
type acknowledged struct {
	Shard, Offset int
	value         string
}

// hostWriter publishes to the three shards of "orders" from the host, until the test ends.
type hostWriter struct {
	*terminal
	mu   sync.Mutex
	acks []acknowledged
	last error
}

func (s *terminal) startWriter(app *control.Context) *hostWriter {
	w := &hostWriter{terminal: s}
	gateways := strings.Split(joinedGateways, ",")
	var running sync.WaitGroup
	s.Cleanup(running.Wait)
	running.Go(func() {
		for n := 0; wait.Sleep(s.Context(), 50*time.Millisecond); n++ {
			w.publish(gateways[n%len(gateways)], app, fmt.Sprint("record-", n))
		}
	})
	return w
}

func (w *hostWriter) publish(gateway string, app *control.Context, value string) {
	url := gateway + "/v1/tenants/default/namespaces/default/streams/orders/records?key=" + value
	req := must(http.NewRequestWithContext(w.Context(), http.MethodPost, url, strings.NewReader(value)))
	body, err := w.request(req, app.APIKey, trustOf(app))
	w.mu.Lock()
	defer w.mu.Unlock()
	if err != nil {
		w.last = err
		return
	}
	ack := acknowledged{value: value}
	check(json.Unmarshal([]byte(body), &ack))
	w.acks = append(w.acks, ack)
}

func (w *hostWriter) snapshot() ([]acknowledged, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.acks), w.last
}

// verify waits for a new acknowledgment from every shard. It then reads the stream on a node, and
// requires every record that was ever acknowledged, at its position.
func (w *hostWriter) verify(node, step string) {
	w.Helper()
	earlier, _ := w.snapshot()
	w.await("acknowledgments after: "+step, func() error {
		acks, last := w.snapshot()
		for shard := range 3 {
			if !slices.ContainsFunc(acks[len(earlier):], func(a acknowledged) bool { return a.Shard == shard }) {
				return fmt.Errorf("none from shard %d; the last failure was: %w", shard, last)
			}
		}
		return nil
	})

	acks, _ := w.snapshot()
	var stream string
	// Only a failed read is repeated. One that succeeds must be complete.
	w.await("reading after: "+step, func() (err error) {
		stream, err = w.try("docker compose exec " + node + " margay sub orders --from earliest --end")
		return err
	})
	stored := map[string]bool{}
	for line := range strings.Lines(stream) {
		stored[line] = true
	}
	for _, a := range acks {
		if line := fmt.Sprintf("%d/%d\t%s\t%[3]s\n", a.Shard, a.Offset, a.value); !stored[line] {
			w.Fatalf("%s: the stream lacks the acknowledged record %q", step, line)
		}
	}
	w.step(fmt.Sprintf("%s; all %d acknowledged records are stored", step, len(acks)))
}
