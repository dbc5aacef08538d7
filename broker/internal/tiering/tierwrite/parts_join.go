// SPDX-License-Identifier: Apache-2.0

package tierwrite

import (
	"crypto/md5"
	"fmt"

	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// JoinParts builds the object of a segment that ends with a chain's last part. contents holds each part's
// bytes. Its errors match [tier.ErrDamaged].
func JoinParts(chain []tier.Part, contents [][]byte) (name tier.Name, object []byte, _ error) {
	name = chain[len(chain)-1].Name
	name.From = chain[0].Name.From
	object = (&source{name: name}).header()
	x := newIndexer(name.From)
	for i, part := range chain {
		rest := contents[i][min(segment.HeaderSize, len(contents[i])):]
		for x.cursor.Sequence < part.Name.To {
			b, err := batch.CheckStored(rest)
			if err == nil {
				err = x.add(b)
			}
			if err != nil {
				return name, nil, fmt.Errorf("read %s: %w: %w", part, tier.ErrDamaged, err)
			}
			object = append(object, b...)
			rest = rest[len(b):]
		}
	}
	object = append(object, x.finish(name).indexes...)
	name.Hash = tier.HashOf(md5.Sum(object))
	return name, object, nil
}
