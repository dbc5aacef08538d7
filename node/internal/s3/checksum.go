// SPDX-License-Identifier: Apache-2.0

package s3

import (
	"context"
	"encoding/hex"
	"fmt"
	"strings"

	"margay.dev/storage/tier"
)

// Checksum implements [tier.Checksummer] with the ETag, which is the MD5 unless KMS has encrypted the object.
func (s *Store) Checksum(ctx context.Context, name string) (sum tier.MD5, _ error) {
	_, header, err := s.get(ctx, name, 0, 1)
	if err != nil {
		return sum, fmt.Errorf("get %s from %s: %w", name, s, err)
	}
	if etag, err := hex.DecodeString(strings.Trim(header.Get("ETag"), `"`)); err == nil && len(etag) == len(sum) {
		sum = tier.MD5(etag)
	}
	return sum, nil
}
