// SPDX-License-Identifier: Apache-2.0

package command

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"margay.dev/cmd/internal/contexts"
	"margay.dev/wire/control"
)

func TestCopyTakesTheLocalContextOnlyFromAStoppedOriginal(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	const nowhere = "http://127.0.0.1:0"
	for name, c := range map[string]struct {
		original, key string
		brokers       []string
		refused       bool
	}{
		"a copy of a running node": {server.URL, "new", []string{"b:7420"}, true},
		"a copy of a stopped node": {nowhere, "new", []string{"b:7420"}, false},
		"the node has moved":       {server.URL, "old", []string{"b:7420"}, false},
		"a fellow member":          {server.URL, "new", []string{"b:7420", "a:7420"}, false},
	} {
		saved := &control.Context{Name: "local", Addresses: []string{"a:7420"}, HTTP: c.original, CA: "shared", APIKey: "old"}
		store, err := contexts.Locate(appWith(t, Globals{}, saved).Getenv)
		if err != nil {
			t.Fatal(err)
		}
		own := &control.Context{Name: "local", Addresses: c.brokers, HTTP: "http://b:7421", CA: "shared", APIKey: c.key}
		if refused := othersContext(store, own); refused != c.refused {
			t.Errorf("%s: refused is %t", name, refused)
		}
	}
}
