// SPDX-License-Identifier: Apache-2.0

package command

import (
	"slices"
	"strings"
	"sync"

	"margay.dev/cmd/internal/contexts"
)

// rememberMembers adds the nodes that have joined a cluster to the stored context that t came from,
// so that later commands work while any one node is down. It leaves a context that is given as a file
// alone.
func (a *App) rememberMembers(t *Target, instances, brokers []string) {
	store, err := contexts.Locate(a.Getenv)
	if err != nil {
		return
	}
	c, err := store.Load(t.Name)
	if err != nil || a.Global.Context != "" && a.Global.Context != t.Name || c.HTTP != t.Listed || c.CA != t.CA {
		return
	}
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
	if http := strings.Join(urls, ","); http != c.HTTP || len(c.Addresses) > known {
		c.HTTP = http
		_ = store.Save(c) // the command works without it, and the next one tries again
	}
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
