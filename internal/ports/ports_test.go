// SPDX-License-Identifier: Apache-2.0

package ports

import "testing"

// newAllocator stands in for a process. All of them start at the same port.
func newAllocator(t *testing.T) *allocator {
	a := &allocator{next: shared.next}
	t.Cleanup(func() {
		for _, socket := range a.reserved {
			_ = socket.Close()
		}
	})
	return a
}

func TestProcessesReceiveDifferentPorts(t *testing.T) {
	processes, seen := []*allocator{newAllocator(t), newAllocator(t)}, map[int]bool{}
	for i := range blockSize {
		found, err := processes[i%2].free(3)
		if err != nil || len(found) != 3 {
			t.Fatalf("got ports %v and error %v, want 3 ports", found, err)
		}
		for _, port := range found {
			if seen[port] {
				t.Fatalf("port %d was returned twice", port)
			}
			seen[port] = true
		}
	}
}

func TestReservationsAreBounded(t *testing.T) {
	a := newAllocator(t)
	for range maxBlocks + 1 {
		if _, err := a.free(blockSize); err != nil {
			t.Fatal(err)
		}
	}
	if len(a.reserved) != maxBlocks {
		t.Errorf("%d blocks are reserved, want %d", len(a.reserved), maxBlocks)
	}
}
