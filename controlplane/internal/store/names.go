// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"time"
)

// namesWait bounds the wait for the database, because tokens must be issued while it is down.
const namesWait = 250 * time.Millisecond

// NameVersions returns a version that includes every creation of a log so far, and one that
// includes every deletion. If the database does not respond promptly, it uses the cached state.
func (s *Store) NameVersions(ctx context.Context) (created, deleted uint64) {
	ctx, cancel := context.WithTimeout(ctx, namesWait)
	defer cancel()
	_ = s.Refresh(ctx) // another instance may have made the change
	s.Cached(func(st *State) { created, deleted = st.created, st.deleted })
	return created, deleted
}
