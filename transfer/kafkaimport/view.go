// SPDX-License-Identifier: Apache-2.0

package kafkaimport

import (
	"context"
	"fmt"

	"margay.dev/transfer/kafkaimport/remote"
)

// view is the topics at one look at groups. It asks about a topic once, when the first group needs that.
type view struct {
	im        *Importer
	pairs     map[string]pair
	importing []string // the names of the pairs that are being imported
	located   map[string][]partitionPair
	inspected map[string]error
}

func (im *Importer) newView(pairs []pair) *view {
	v := &view{im: im, pairs: map[string]pair{}, located: map[string][]partitionPair{}, inspected: map[string]error{}}
	for _, p := range pairs {
		v.pairs[p.name] = p
		if p.importing() {
			v.importing = append(v.importing, p.name)
		}
	}
	return v
}

// locate returns nil for a partition that has not been added to the copy yet. In a finished topic, it fails with
// a loss if the source has later offsets, because those stand for other records in Margay.
func (v *view) locate(ctx context.Context, at remote.Partition) (*partitionPair, error) {
	p := v.pairs[at.Topic]
	if _, known := v.located[p.name]; !known {
		var all []partitionPair
		var err error
		if p.hasCutOver() {
			_, err = v.im.findLate(ctx, p)
		} else {
			err = p.check()
		}
		if err == nil {
			err = v.im.retry(ctx, func() error {
				all, err = v.im.locateAll(ctx, p)
				return err
			})
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", p.name, err)
		}
		v.located[p.name] = all
	}
	if all := v.located[p.name]; at.Index >= 0 && int(at.Index) < len(all) {
		return &all[at.Index], nil
	}
	return nil, nil
}

// inspect returns why a copy cannot follow its source. A finished topic has passed that check at its cut-over.
func (v *view) inspect(ctx context.Context, topic string) error {
	if _, known := v.inspected[topic]; !known && v.pairs[topic].importing() {
		_, v.inspected[topic] = v.im.inspectAll(ctx, v.pairs[topic])
	}
	return v.inspected[topic]
}
