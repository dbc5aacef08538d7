// SPDX-License-Identifier: Apache-2.0

//go:build !synctests

package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// simulate runs a test on the real clock. Without the build tag synctests, franz-go holds mutexes
// while it waits, which would stop virtual time.
func simulate(t *testing.T, test func(*testing.T)) { test(t) }

func newDecompressor() kgo.Decompressor { return kgo.DefaultDecompressor() }
