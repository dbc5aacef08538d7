// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"

	"margay.dev/cluster/internal/history"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// keys holds the versions that a conditional publisher knows of the shared keys.
type keys struct {
	p       *publisher
	version map[string]uint64
}

func newKeys(p *publisher) *keys { return &keys{p: p, version: map[string]uint64{}} }

func (k *keys) next() *outgoing {
	p := k.p
	key := fmt.Sprintf("shared/%d", p.w.rng.IntN(3))
	r := p.record(key)
	o := &outgoing{level: wire.AckDefault, conditions: []wire.Condition{{Version: k.version[key]}}}
	v := history.Version(k.version[key])
	o.add(p, r, history.Attempt{If: &v})
	return o
}

// learn stores the version from a response.
func (k *keys) learn(o *outgoing, f *wire.Published, err *code.Error) {
	key := string(o.records[0].Key)
	switch {
	case err == nil && f != nil:
		k.version[key] = f.BaseOffset + 1
	case err != nil && err.Code == code.Conflict:
		if have, ok := err.Details.Get(code.DetailLatest); ok {
			k.version[key] = have
		}
	}
}
