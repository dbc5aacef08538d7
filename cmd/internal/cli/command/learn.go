// SPDX-License-Identifier: Apache-2.0

package command

import (
	"slices"
	"strings"
	"sync"

	"margay.dev/cmd/internal/contexts"
	"margay.dev/wire/control"
)

// rememberMembers adds the nodes that have joined a cluster to the stored context that t came from,
// so that later commands work while any one node is down. For a context that is given as a file, it
// saves them for [App.recallMembers].
func (a *App) rememberMembers(t *Target, instances, brokers []string) {
	store, err := contexts.Locate(a.Getenv)
	if err != nil {
		return
	}
	if isContextFile(a.Global.Context) {
		if t.Listed != "" && t.CA != "" { // --address may lead to a copy of the cluster
			_ = store.SaveMembers(t.CA, t.Listed, instances, brokers) // the command works without it
		}
		return
	}
	c, err := store.Load(t.Name)
	if err != nil || a.Global.Context != "" && a.Global.Context != t.Name || c.HTTP != t.Listed || c.CA != t.CA {
		return
	}
	if addMembers(c, instances, brokers) {
		_ = store.Save(c) // the command works without it, and the next one tries again
	}
}

// recallMembers adds the members that earlier commands have learned to a context that is given as a file.
func (a *App) recallMembers(t *Target) {
	store, err := contexts.Locate(a.Getenv)
	if err != nil || !isContextFile(a.Global.Context) || t.HTTP == "" || t.CA == "" {
		return
	}
	instances, brokers := savedMembers(store, t, a.Global.Context)
	own := t.HTTP
	// A plain port comes last, because it cannot prove that it still belongs to the cluster. It is not
	// dropped, because the cluster may have been restored as a single node with the same CA.
	if addMembers(&t.Context, instances, brokers) && !strings.Contains(own, "https://") {
		t.HTTP = strings.TrimPrefix(strings.TrimPrefix(t.HTTP, own)+","+own, ",")
	}
}

// savedMembers returns the members of t's cluster, but not those of a copy at other addresses.
func savedMembers(store contexts.Store, t *Target, file string) (instances, brokers []string) {
	instances, brokers = store.Members(t.CA, t.Listed)
	if instances != nil {
		return instances, brokers
	}
	instances, brokers = store.MembersByCA(t.CA)
	if slices.ContainsFunc(brokers, t.has) {
		return instances, brokers
	}
	// The file may name only nodes that were removed since. The file of a new copy is newer, and a running
	// copy responds.
	if store.PredatesMembersByCA(t.CA, file) && !anyListens(t.HTTP) {
		return instances, brokers
	}
	return nil, nil
}

// addMembers appends the members that a context lacks, and reports whether there were any.
func addMembers(c *control.Context, instances, brokers []string) bool {
	urls, known := strings.Split(c.HTTP, ","), len(c.Addresses)
	for _, url := range instances {
		if strings.HasPrefix(url, "https://") && !slices.Contains(urls, url) {
			urls = append(urls, url)
		}
	}
	for _, broker := range brokers {
		if known > 0 && strings.HasPrefix(c.Addresses[0], SchemeTLS) {
			broker = SchemeTLS + broker
		}
		if !(&Target{Context: *c}).has(broker) {
			c.Addresses = append(c.Addresses, broker)
		}
	}
	before := c.HTTP
	c.HTTP = strings.Join(urls, ",")
	return c.HTTP != before || len(c.Addresses) > known
}

// caSaver returns a function that replaces the CAs in the stored context that t came from. It leaves a
// context that is given as a file alone, and also one whose CAs the command does not use.
func (a *App) caSaver(t *Target) func(pem []byte) {
	var mu sync.Mutex
	used := t.CA
	return func(pem []byte) {
		mu.Lock()
		defer mu.Unlock()
		store, err := contexts.Locate(a.Getenv)
		if err != nil || a.Global.Context != "" && a.Global.Context != t.Name {
			return
		}
		c, err := store.Load(t.Name)
		if err != nil || c.CA != used {
			return
		}
		c.CA = string(pem)
		if err := store.Save(c); err != nil {
			a.Warn("warning: the cluster is replacing its CA, and the context %q was not updated: %v", t.Name, err)
			return
		}
		used = c.CA
	}
}
