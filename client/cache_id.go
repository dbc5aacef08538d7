// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"

	"margay.dev/wire/batch"
)

// ID returns the id of the log that the cache's name refers to. A cache that is deleted and created
// again has a new id, and its versions start over. The result is cached until an operation finds
// that log deleted.
func (k *Cache) ID(ctx context.Context) (batch.LogID, error) {
	r, err := k.resolve(ctx)
	if err != nil {
		return batch.LogID{}, err
	}
	return r.info.Log, nil
}
