// SPDX-License-Identifier: Apache-2.0

// Package bubble runs a real node and its clients under testing/synctest, with a simulated network
// and disk. A leaked goroutine fails the test.
//
// Virtual time advances only while every goroutine is blocked, so hours pass in milliseconds. A
// seed determines the faults but not goroutine scheduling, so runs do not replay exactly.
package bubble

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// Bubble is a simulated world. Its methods may be called from goroutines of the test.
type Bubble struct {
	t       *testing.T
	Seed    uint64
	Network *Network

	clients atomic.Int64
}

// Run runs a test in a new bubble. All random choices in it are drawn from the seed.
func Run(t *testing.T, seed uint64, test func(t *testing.T, b *Bubble)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &Bubble{t: t, Seed: seed}
		b.Network = NewNetwork(t, b.Rand("network"))
		defer func() {
			if t.Failed() {
				t.Logf("seed %d", seed)
			}
		}()
		test(t, b)
	})
}

// Rand returns a random source for one purpose. It is independent of the sources for other
// purposes.
func (b *Bubble) Rand(purpose string) *rand.Rand {
	var key [32]byte
	copy(key[8:], purpose)
	for i := range 8 {
		key[i] = byte(b.Seed >> (8 * i))
	}
	return rand.New(rand.NewChaCha8(key))
}
