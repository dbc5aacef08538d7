// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// slowWriter calls a function before it accepts a response's bytes.
type slowWriter struct {
	http.ResponseWriter
	before func(body string)
}

func (w slowWriter) Write(b []byte) (int, error) {
	w.before(string(b))
	return w.ResponseWriter.Write(b)
}

func TestClaimsAreExtendedWhileTheirResponseIsSent(t *testing.T) {
	simulate(t, testClaimsAreExtendedWhileTheirResponseIsSent)
}

func testClaimsAreExtendedWhileTheirResponseIsSent(t *testing.T) {
	f := start(t, Config{})
	f.operator().want(201, "POST /queues/q/groups", `{"name":"g","settings":{"ack_wait":"6s"}}`, "Content-Type", jsonType)
	f.want(200, push, "job")
	req := httptest.NewRequestWithContext(t.Context(), http.MethodPost, f.base+"/queues/q/groups/g/receive", nil)
	req.Header.Set("Authorization", "Bearer "+f.credential)
	var m message
	f.gateway.Handler(http.NotFoundHandler()).ServeHTTP(slowWriter{httptest.NewRecorder(), func(body string) {
		m = parse[messageList](body).Items[0]
		held, _ := f.gateway.receipts.Load(m.Receipt)
		claimed := held.(*receipt).message
		first := claimed.Deadline()
		eventually(t, "an extension", func() bool { return claimed.Deadline().After(first) })
	}}, req)
	f.want(204, m.do("ack"), "")
}
