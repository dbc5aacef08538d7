// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"slices"
	"testing"

	"margay.dev/wire/control"
)

func TestCopyTakesTheLocalContextOnlyFromAStoppedOriginal(t *testing.T) {
	const refused, replaced, setAside = "refused", "replaced", "set aside"
	for name, c := range map[string]struct {
		recorded, running, own control.ClusterIdentity
		atMember               bool // the node has an address of the stored context
		want                   string
	}{
		"a copy of a running node":         {original, original, restored, false, refused},
		"a copy at a member's address":     {original, original, restored, true, refused},
		"the same, without a record":       {unknown, original, restored, true, refused},
		"a copy of a stopped node":         {original, down, restored, false, setAside},
		"a stopped node without a record":  {unknown, down, restored, true, setAside},
		"another cluster with the same CA": {original, down, stranger, false, refused},
		"the node has moved":               {original, down, original, false, replaced},
		"a fellow member":                  {original, original, original, true, replaced},
	} {
		t.Run(name, func(t *testing.T) {
			node, other := newHost(t, c.own), newHost(t, c.running)
			old, own := contextOf("key", other), contextOf("key", node)
			if c.atMember {
				old = contextOf("key", node, other)
			}
			u := newUser(t, old)
			u.RecordIdentity(old, c.recorded)
			u.SaveLocal(own, c.own, "context.yaml")

			has := func(name string, want *control.Context) bool {
				saved, err := u.store.Load(name)
				return err == nil && saved.HTTP == want.HTTP
			}
			got := map[string]bool{
				refused:  has("local", old) && !has("local-old", old),
				replaced: has("local", own) && !has("local-old", old),
				setAside: has("local", own) && has("local-old", old),
			}
			if !got[c.want] {
				t.Errorf("got %v, want %s", got, c.want)
			}
		})
	}
}

func TestEachRestoreKeepsTheEarlierContexts(t *testing.T) {
	u := newUser(t)
	for version := range uint64(3) {
		u.SaveLocal(contextOf("key", newHost(t, down)), control.ClusterIdentity{Cluster: "c", RestoredVersion: version}, "context.yaml")
	}
	if names, err := u.store.List(); err != nil || !slices.Equal(slices.Sorted(slices.Values(names)), []string{"local", "local-old", "local-old-2"}) {
		t.Errorf("the contexts are %v: %v", names, err)
	}
}

func TestUnrecordedContextWithAnotherCAIsKept(t *testing.T) {
	old := contextOf("key", newHost(t, down))
	old.CA = ""
	u := newUser(t, old)
	if where, _ := u.SaveLocal(contextOf("key", newHost(t, stranger)), stranger, "context.yaml"); where != "context.yaml" {
		t.Errorf("the context was saved in %s", where)
	}
}
