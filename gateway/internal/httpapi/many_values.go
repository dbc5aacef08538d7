// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

const (
	maxManyKeys = 64
	// maxManyValue keeps the values of a response within maxPageBytes.
	maxManyValue = 16 << 10
	// maxManyLarge is the number of larger values after which the other gets are cancelled. Each is read in vain.
	maxManyLarge = 4
	// manyLinger is how long the first result waits for the others, whose shards may be stalled.
	manyLinger = 100 * time.Millisecond

	valueFound   = "found"
	valueMissing = "missing"
	valueSkipped = "skipped"
)

type manyInput struct {
	LogPath
	Keys []string `query:"key,explode" required:"true" doc:"A key; repeat it for up to 64 keys"`
}

type valueList struct {
	Items []valueResult `json:"items" nullable:"false" doc:"One for each key, in the order of the request"`
}

type valueResult struct {
	State    string    `json:"state" doc:"found, missing, or skipped if the key needs a get of its own"`
	Value    *string   `json:"value,omitempty"`
	Encoding string    `json:"encoding,omitempty" doc:"text, or base64 if the value is not UTF-8"`
	Version  uint64    `json:"version,omitempty"`
	Expires  time.Time `json:"expires,omitzero"`
}

func (g *Gateway) registerManyValues() {
	register(g, operation{
		id: "get-values", route: "GET /caches/{name}/values", tag: "values", needs: token.Read,
		summary: "Get the values of several keys", returns: bodies{jsonType: valueList{}},
		description: "The result is no snapshot. A key is skipped if its value exceeds 16 KiB, or if its get fails " +
			"or takes 100 ms longer than the first. If every get fails, the response is the first error.",
	}, getValues)
}

func getValues(ctx context.Context, c *call, in *manyInput) error {
	if len(in.Keys) > maxManyKeys {
		return badRequest("the query has %d keys: the limit is %d", len(in.Keys), maxManyKeys)
	}
	items, err := getEach(ctx, in.Keys, c.session.cache(c.log).Get)
	if err != nil {
		return missingCacheAs404(err)
	}
	return c.ok(valueList{items})
}

type getFunc func(context.Context, string, ...client.GetOption) (client.Entry, error)

// getEach gets one or more keys concurrently, so that a refused key or a stalled shard does not fail the others, as
// it would in [client.Cache.GetMany]. The client combines the gets into frames.
func getEach(ctx context.Context, keys []string, get getFunc) ([]valueResult, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		items    = make([]valueResult, len(keys))
		failures = make([]error, len(keys))
		gets     sync.WaitGroup
		first    sync.Once
		fastest  int
		linger   *time.Timer
		large    atomic.Int32
	)
	for i, key := range keys {
		gets.Go(func() {
			items[i], failures[i] = viewValue(get(ctx, key))
			if items[i].State == valueSkipped && failures[i] == nil && large.Add(1) == maxManyLarge {
				cancel()
			}
			first.Do(func() { fastest, linger = i, time.AfterFunc(manyLinger, cancel) })
		})
	}
	gets.Wait()
	linger.Stop()
	if !slices.Contains(failures, nil) {
		return nil, failures[fastest] // the linger may have cancelled the others
	}
	return items, nil
}

// viewValue converts the result of a get. A missing key is no error.
func viewValue(e client.Entry, err error) (valueResult, error) {
	switch {
	case errors.Is(err, code.NotFound):
		return valueResult{State: valueMissing}, nil
	case err != nil, len(e.Value) > maxManyValue:
		return valueResult{State: valueSkipped}, err
	}
	value, encoding := encode(e.Value)
	return valueResult{State: valueFound, Value: &value, Encoding: encoding, Version: e.Version, Expires: e.Expires.UTC()}, nil
}
