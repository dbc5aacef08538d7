// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"

	"margay.dev/storage/tier"
)

// readCounts tells which objects a bucket may fairly lose.
//
// No broker can survive a loss between its last check and the deletion of the segment, so it is not enough
// that the segment is on a disk. An object's first read confirms its upload. Until a second one has begun,
// no broker can have checked it for a deletion.
type readCounts struct {
	mu     sync.Mutex // also held during a loss, so that no read begins meanwhile
	byName map[string]int
}

func (c *readCounts) begin(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byName == nil {
		c.byName = map[string]int{}
	}
	c.byName[name]++
}

// loseObjects removes or damages every object whose segment must still be on the disks.
func (t target) loseObjects(ctx context.Context) (string, error) {
	b := t.run.bucket
	b.reads.mu.Lock()
	defer b.reads.mu.Unlock()
	objects, err := b.store.List(ctx, "")
	if err != nil {
		return "", err
	}
	var removed, damaged int
	for _, o := range objects {
		if !isSegment(o.Name) || b.reads.byName[o.Name] > 1 {
			continue
		}
		if t.rng.IntN(2) == 0 {
			removed++
			err = b.store.Delete(ctx, o.Name)
		} else {
			damaged++
			err = b.damage(o, t.rng)
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) { // a sweep may have come first
			return "", err
		}
	}
	if removed+damaged == 0 {
		return "", errNotApplicable
	}
	return fmt.Sprintf("%d objects removed, %d damaged", removed, damaged), nil
}

func isSegment(name string) bool {
	_, ok := tier.ParseName(name)
	return ok
}

// damage overwrites a few bytes of an object, and keeps its size.
func (b *bucket) damage(o tier.Object, rng *rand.Rand) error {
	const garbage = "damaged"
	f, err := os.OpenFile(filepath.Join(b.dir, filepath.FromSlash(o.Name)), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte(garbage), rng.Int64N(o.Size-int64(len(garbage))))
	return errors.Join(err, f.Close())
}

func etagOf(data []byte) string { return fmt.Sprintf(`"%x"`, md5.Sum(data)) }
