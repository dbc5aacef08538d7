// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"margay.dev/bench/internal/node"
	"margay.dev/bench/internal/proc"
	"margay.dev/client"
	"margay.dev/cluster/load"
)

const keySize, valueSize, batchKeys, fillWindow = 16, 128, 64, 5000

// reader measures the cache reads that the load generator has no workload for.
type reader struct {
	node      *node.Node
	client    *client.Client
	pid, keys int
	duration  time.Duration
	random    bool // keys are written in random order
}

func (r *reader) filledCache(ctx context.Context, keys int) (*client.Cache, error) {
	name := fmt.Sprint("keys-", keys)
	if err := r.node.Cache(ctx, name, 1); err != nil {
		return nil, err
	}
	if r.random {
		return r.client.Cache(name), fillRandomly(ctx, r.client.Cache(name), keys)
	}
	spec := load.Spec{Keys: keys, Messages: int64(keys), KeySize: keySize, Size: valueSize, InFlight: fillWindow}
	_, err := r.node.Put(ctx, "tls", name, spec, 0)
	return r.client.Cache(name), err
}

// fillRandomly puts each key once, in random order, with as many puts in flight as the sequential fill.
func fillRandomly(ctx context.Context, cache *client.Cache, keys int) error {
	value, pending := make([]byte, valueSize), make([]client.Future, min(keys, fillWindow))
	order := rand.New(rand.NewPCG(1, 1)).Perm(keys)
	for i := range keys + len(pending) {
		f := &pending[i%len(pending)]
		if i >= len(pending) {
			if _, err := f.Wait(ctx); err != nil {
				return err
			}
		}
		if i < keys {
			*f = cache.PutAsync(ctx, load.Key(order[i], keySize), value)
		}
	}
	return nil
}

// getMany measures the keys per second that one goroutine reads, 64 distinct random keys per call.
func (r *reader) getMany(ctx context.Context) (any, error) {
	cache, err := r.filledCache(ctx, r.keys)
	if err != nil {
		return nil, err
	}
	random := rand.New(rand.NewPCG(1, 1))
	keys := make([]string, r.keys)
	for i, n := range random.Perm(r.keys) {
		keys[i] = load.Key(n, keySize)
	}
	var result load.Result
	for range 2 { // the first pass warms up
		result = load.Result{System: "margay"}
		for begin := time.Now(); result.Seconds < r.duration.Seconds(); result.Seconds = time.Since(begin).Seconds() {
			batch := keys[random.IntN(len(keys)-batchKeys+1):][:batchKeys]
			entries, err := cache.GetMany(ctx, batch...)
			if err != nil {
				return nil, err
			}
			for _, key := range batch {
				if size := len(entries[key].Value); size != valueSize {
					return nil, load.ValueError(key, size, valueSize)
				}
			}
			result.Messages += batchKeys
		}
	}
	result.Rate = float64(result.Messages) / result.Seconds
	return result, nil
}

// list compares the broker's CPU time for listing a cache with that for a tenth as many keys.
func (r *reader) list(ctx context.Context) (any, error) {
	const passes = 2
	var seconds []float64
	for _, keys := range []int{r.keys / 10, r.keys} {
		cache, err := r.filledCache(ctx, keys)
		if err != nil {
			return nil, err
		}
		// CPU time advances in ticks of 10 ms, so the small cache is listed more often.
		lists, before := passes*r.keys/keys, proc.CPU(r.pid)
		for range lists {
			if err := listAll(ctx, cache, keys); err != nil {
				return nil, err
			}
		}
		seconds = append(seconds, max(proc.CPU(r.pid)-before, 10*time.Millisecond).Seconds()/float64(lists))
	}
	return map[string]any{
		"system": "margay", "tenth_cpu_seconds": seconds[0], "list_cpu_seconds": seconds[1], "list_cpu_ratio": seconds[1] / seconds[0],
	}, nil
}

func listAll(ctx context.Context, cache *client.Cache, want int) error {
	listed := 0
	for _, err := range cache.List(ctx) {
		if err != nil {
			return err
		}
		listed++
	}
	if listed != want {
		return fmt.Errorf("listed %d keys: want %d", listed, want)
	}
	return nil
}
