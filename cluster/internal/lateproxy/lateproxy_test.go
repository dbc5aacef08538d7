// SPDX-License-Identifier: Apache-2.0

package lateproxy

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestFates(t *testing.T) {
	for fate, want := range map[Fate]struct {
		answered      bool
		atOnce, inAll int
	}{Pass: {true, 1, 1}, Late: {false, 0, 1}, Twice: {true, 1, 2}, Unanswered: {false, 1, 1}} {
		arrived := make(chan string, 4)
		server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			arrived <- fmt.Sprintf("http://%s%s %s %s", r.Host, r.RequestURI, r.Header.Get("Content-Type"), body)
		}))
		defer server.Close()
		p, err := Start(server.URL, nil, func(*http.Request) (Fate, time.Duration) { return fate, time.Hour })
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		url := p.URL + "/a%2Fb?key=x;y"
		res, err := server.Client().Post(url, "text/plain", strings.NewReader("body"))
		if err == nil {
			res.Body.Close()
		}
		atOnce := len(arrived)
		p.Flush()
		if (err == nil) != want.answered || atOnce != want.atOnce || len(arrived) != want.inAll {
			t.Errorf("fate %d: %d arrived at once and %d in all, with %v; want %+v", fate, atOnce, len(arrived), err, want)
		}
		for len(arrived) > 0 {
			if got := <-arrived; got != url+" text/plain body" {
				t.Errorf("fate %d: the request arrived as %s", fate, got)
			}
		}
	}
}
