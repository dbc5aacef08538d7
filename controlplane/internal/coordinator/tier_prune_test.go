// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"maps"
	"testing"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func TestUnlistedObjectsNeedConsentTheCatalogAndEveryBroker(t *testing.T) {
	id := batch.LogID{1}
	for name, c := range map[string]struct {
		kept       map[string]string // by the broker that reports the objects
		acceptLoss bool
		shards     int // in the catalog
		want       map[string]int
	}{
		"all agree":          {kept: map[string]string{"a": "", "b": ""}, acceptLoss: true, want: map[string]int{id.String(): 0}},
		"no consent":         {kept: map[string]string{"a": "", "b": ""}},
		"a broker is down":   {kept: map[string]string{"a": ""}, acceptLoss: true},
		"a broker has files": {kept: map[string]string{"a": "", "b": "files"}, acceptLoss: true},
		"stale brokers":      {kept: map[string]string{"a": "", "b": ""}, acceptLoss: true, shards: 4, want: map[string]int{id.String(): 4}},
	} {
		st := &store.State{}
		st.Nodes = map[string]store.Node{"a": {}, "b": {}}
		if c.shards > 0 {
			st.Logs = map[batch.LogID]store.Log{id: {Log: control.Log{Shards: c.shards}}}
		}
		found := &leftovers{all: map[leftoverKey]*leftover{}}
		for broker, kept := range c.kept {
			reported := control.TierLeftover{LogID: id.String(), Kind: control.LeftoverUnlisted, Objects: 3, Kept: kept}
			found.add(broker, brokerapi.PruneResult{Leftovers: []control.TierLeftover{reported}})
		}
		if got := planRemoval(st, found, c.acceptLoss).Unlisted; !maps.Equal(got, c.want) {
			t.Errorf("%s: the first shards to remove are %v, want %v", name, got, c.want)
		}
		if got := found.result().Leftovers; len(got) != 1 || got[0].Objects != 3 {
			t.Errorf("%s: the result is %+v", name, got)
		}
	}
}
