// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"errors"
	"maps"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
)

// noteDenial remembers why a broker's request was denied, if it was. Such a broker counts as down
// although it may be running, and this is the only reason that the status can give.
func (c *Coordinator) noteDenial(node string, err error) {
	denial, ok := errors.AsType[*code.Error](err)
	if !ok || denial.Code != code.PermissionDenied {
		return
	}
	var listed bool
	c.store.Cached(func(st *store.State) { _, listed = st.Nodes[node] })
	if listed { // which bounds the map
		c.mu.Lock()
		defer c.mu.Unlock()
		c.denials[node] = denial.Message
	}
}

func (c *Coordinator) latestDenials() map[string]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.denials)
}
