// SPDX-License-Identifier: Apache-2.0

package fanout

import (
	"maps"
	"slices"
)

// ends holds the callbacks registered with OnEnd.
type ends struct {
	next uint64
	told map[uint64]func(error)
}

// OnEnd calls f once when the hub ends, or immediately if it already has. f runs on the goroutine
// that ends the hub, and must not block. Call forget to unregister f; it does not wait for a call
// in progress.
func (h *Hub) OnEnd(f func(error)) (forget func()) {
	h.mu.Lock()
	if h.ended != nil {
		err := h.ended.Err
		h.mu.Unlock()
		f(err)
		return func() {}
	}
	defer h.mu.Unlock()
	if h.ends.told == nil {
		h.ends.told = map[uint64]func(error){}
	}
	id := h.ends.next
	h.ends.next++
	h.ends.told[id] = f
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.ends.told, id)
	}
}

// tell runs the callbacks. No lock is held, so they may call the hub.
func (e *ends) tell(err error) {
	for _, id := range slices.Sorted(maps.Keys(e.told)) { // sorted to keep simulations deterministic
		e.told[id](err)
	}
}
