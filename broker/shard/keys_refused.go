// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// listRefused adds all records whose keys do not fit to a refusal of [keys.admit], which names the first.
// Otherwise the client would resend the batch once for each.
func (k *keys) listRefused(now int64, p *Publish, refusal *code.Error) {
	first, named := refusal.Details.Get(code.DetailIndex)
	if !named || k.sweepFrees(now, 1) { // some of them fit once the expired keys are gone
		return
	}
	words := make([]uint64, p.Batch.Count()/64+1)
	var m batch.Meta
	for metas, i := p.Batch.Metas(), uint64(0); ; i++ {
		if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
			break
		}
		if i >= first && k.addsKey(&m) {
			words[i/64] |= 1 << (i % 64)
		}
	}
	refusal.Details.Refused = code.IndexesOf(words)
}

// addsKey reports whether a record would add a key to the index.
func (k *keys) addsKey(m *batch.Meta) bool {
	if m.Key == nil || m.Null {
		return false
	}
	n, known := k.newest(m.Key)
	return !known || n.gone
}
