// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"errors"
	"testing"

	"margay.dev/client"
	"margay.dev/wire/code"
)

func TestETagMatchesNothingIfTheCacheIsRecreatedDuringTheRequest(t *testing.T) {
	simulate(t, testETagMatchesNothingIfTheCacheIsRecreatedDuringTheRequest)
}

func testETagMatchesNothingIfTheCacheIsRecreatedDuringTheRequest(t *testing.T) {
	f, ctx := start(t, Config{}), t.Context()
	k := f.node.Connect().Cache("c")
	version := must(k.Put(ctx, "k", []byte("old")))
	cond, recreated := conditions{match: []string{etag(must(k.ID(ctx)), version)}}, false
	_, _, err := writeInOneCache(ctx, k, cond, nil, func(opts ...client.PutOption) (uint64, error) {
		if !recreated { // other requests get in between the check of the tag and the write
			recreated = true
			f.operator().want(204, "DELETE /caches/c", "")
			f.create("cache")
			if got := must(k.Put(ctx, "k", []byte("new"))); got != version {
				t.Fatalf("the new cache starts at version %d, want %d", got, version)
			}
		}
		return k.Put(ctx, "k", []byte("lost update"), opts...)
	})
	if e := must(k.Get(ctx, "k")); !errors.Is(err, code.Conflict) || string(e.Value) != "new" {
		t.Errorf("got %v, and the value is %q", err, e.Value)
	}
}
