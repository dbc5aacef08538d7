// SPDX-License-Identifier: Apache-2.0

package linkrows

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// LargeValue is the size of the largest value that a row stores, in bytes.
const LargeValue = 7 << 20

// gets measures small gets while the same client gets a large value, whose size it does not know.
func (r *measurement) gets(ctx context.Context) (string, error) {
	const interval = 100 * time.Millisecond
	values := map[string][]byte{"small": make([]byte, 128), "large": make([]byte, LargeValue)}
	for key, value := range values {
		_, _ = rand.Read(value) // never fails
		if err := r.near.Write(ctx, r.log, key, value); err != nil {
			return "", err
		}
	}
	far, err := r.connect(ctx, true)
	if err != nil {
		return "", err
	}
	defer far.Close()
	get := func(key string) (time.Duration, error) {
		start := time.Now()
		value, err := far.Get(ctx, r.log, key)
		if err == nil && !slices.Equal(value, values[key]) {
			err = errors.New("got another value")
		}
		return time.Since(start), err
	}
	if _, err := get("small"); err != nil {
		return "", err
	}
	var (
		g              errgroup.Group
		mu             sync.Mutex
		large, longest time.Duration
	)
	arrived := make(chan struct{})
	g.Go(func() (err error) {
		defer close(arrived)
		large, err = get("large")
		return err
	})
	for tick := time.Tick(interval); ; {
		g.Go(func() error {
			took, err := get("small")
			mu.Lock()
			defer mu.Unlock()
			longest = max(longest, took)
			return err
		})
		select {
		case <-tick:
		case <-arrived:
			err := g.Wait()
			return fmt.Sprintf("%.2f s, %.0f%%", longest.Seconds(), percentOf(GetsRate, LargeValue, large)), err
		}
	}
}
