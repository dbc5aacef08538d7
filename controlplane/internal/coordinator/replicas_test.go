// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"testing"

	"margay.dev/controlplane/catalog"
	"margay.dev/wire/control"
)

func TestLogGetsItsCopiesWithTheThirdBroker(t *testing.T) {
	withRig(t, 1, control.Log{}, func(r *rig) {
		for _, spec := range []control.LogSpec{{Name: "early"}, {Name: "single", Replicas: new(1)}} {
			_, _, err := r.Logs().Create(r.ctx, control.PresetStream, control.DefaultTenant, control.DefaultNamespace, spec)
			r.must(err)
		}
		r.wipe("b2")
		r.wipe("b3")
		r.settle()
		for name, want := range map[string]int{"early": 3, "single": 1} {
			shards, err := r.Shards(r.ctx, catalog.Name{Tenant: control.DefaultTenant, Namespace: control.DefaultNamespace, Name: name})
			r.must(err)
			if got := shards[0].Replicas; len(got) != want {
				t.Errorf("%s is on %v, want %d replicas", name, got, want)
			}
		}
	})
}
