// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"testing"
	"testing/synctest"

	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/code"
)

func TestFullInboxRefusesAndResumes(t *testing.T) {
	for size, fits := range map[int]uint64{1: 16 << 10, 1 << 20: 31} {
		synctest.Test(t, func(t *testing.T) {
			l := hosttest.Log(nil)
			s := hosttest.Start(t, memfs.New(nil), hosttest.NewPlane(l)).Shard(l.ID, 0)
			release := make(chan struct{})
			go s.Ask(t.Context(), func(*shard.Core) { <-release })
			synctest.Wait()

			a, value := hosttest.NewAnswers(), make([]byte, size)
			for i := range fits + 1 {
				err := s.Submit(hosttest.Request(t, a, i, value))
				if refused := err != nil && err.Code == code.Overloaded; refused != (i == fits) {
					t.Errorf("publish %d of %d bytes: %v", i, size, err)
				}
			}
			close(release)
			synctest.Wait()
			if err := put(t, s, a, fits); err != nil {
				t.Fatal(err)
			}
		})
	}
}
