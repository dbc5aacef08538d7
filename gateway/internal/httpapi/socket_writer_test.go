// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/coder/websocket"

	"margay.dev/client"
)

// writeLog records each write.
type writeLog []string

func (l *writeLog) Write(p []byte) (int, error) {
	*l = append(*l, string(p))
	return len(p), nil
}

func TestSocketHoldsOnlyMessagesThatOthersFollow(t *testing.T) {
	var writes writeLog
	w := &socketWriter{conn: &writes}
	const text, closing = "\x81\x01a", "\x88\x00"
	w.hold.Store(true)
	for _, frame := range []string{text, closing, text, text} {
		_, _ = io.WriteString(w, frame)
	}
	w.hold.Store(false)
	_, _ = io.WriteString(w, text)
	if got, want := strings.Join(writes, "|"), text+closing+"|"+text+text+text; got != want {
		t.Errorf("wrote %q, want %q", got, want)
	}
}

func TestReplayOverWebSocketIsWholeAndInOrder(t *testing.T) {
	simulate(t, testReplayOverWebSocketIsWholeAndInOrder)
}

func testReplayOverWebSocketIsWholeAndInOrder(t *testing.T) {
	f := start(t, Config{})
	var values []string
	p := f.node.Connect().Publisher("s")
	for i := range 300 {
		size := map[int]int{100: 5000, 101: 30_000, 200: 2 * writeChunk}[i] // beyond the library's buffer, and in fragments
		values = append(values, fmt.Sprint(i, strings.Repeat("x", size)))
		p.PublishAsync(t.Context(), client.Record{Key: []byte("k"), Value: []byte(values[i])})
	}
	must(0, p.Flush(t.Context()))
	url := f.base + "/streams/s/records?from=earliest&access_token=" + f.operator().credential
	conn, _, err := websocket.Dial(t.Context(), url, &websocket.DialOptions{HTTPClient: f.http}) //nolint:bodyclose // the library closes it
	must(0, err)
	defer conn.CloseNow()
	conn.SetReadLimit(-1)
	for _, want := range append([]string{eventReady}, values...) {
		if _, got, err := conn.Read(t.Context()); !strings.Contains(string(got), `"`+want+`"`) {
			t.Fatalf("got %.100s, %v; want %.20s", got, err, want)
		}
	}
}
