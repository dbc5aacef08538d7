// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"

	"margay.dev/cmd/internal/contexts"
	"margay.dev/wire/control"
)

// rememberMembers adds the nodes that have joined a cluster to the stored context that t came from,
// so that later commands work while any one node is down. For a context that is given as a file, it
// saves them for [Connector.recallMembers].
func (conn *Connector) rememberMembers(t *Target, instances, brokers []string) {
	store, err := contexts.Locate(conn.process.Getenv)
	if err != nil {
		return
	}
	if isContextFile(conn.global.Context) {
		if t.Listed != "" && t.CA != "" { // --address may lead to a copy of the cluster
			_ = conn.rememberForFile(store, t, instances, brokers) // the command works without it
		}
		return
	}
	c, err := store.Load(t.Name)
	if err != nil || (conn.global.Context != "" && conn.global.Context != t.Name) || c.HTTP != t.Listed || c.CA != t.CA {
		return
	}
	_ = conn.rememberInContext(store, t, c, instances, brokers) // the command works without it, and the next one tries again
}

func (conn *Connector) rememberForFile(store contexts.Store, t *Target, instances, brokers []string) error {
	recorded, used := store.Identity(t.asListed())
	savedInstances, savedBrokers := conn.savedMembers(store, t, recorded)
	if used && slices.Equal(savedInstances, instances) && slices.Equal(savedBrokers, brokers) {
		if store.HasMembersUnderEachCA(t.CA, t.Listed, recorded) {
			return nil
		}
		// The file has gained a CA, and will soon have only that one.
		return store.SaveMembers(t.CA, t.Listed, recorded, instances, brokers)
	}
	id, _, ok := conn.identifyMembers(t, recorded, instances)
	if !ok {
		return nil
	}
	if err := store.SaveMembers(t.CA, t.Listed, id, instances, brokers); err != nil {
		return err
	}
	return store.SaveIdentity(t.asListed(), id)
}

// rememberInContext adds the members to c. If they are those of a copy, and none of c's addresses responds
// for the original, the name passes to the copy.
func (conn *Connector) rememberInContext(store contexts.Store, t *Target, c *control.Context, instances, brokers []string) error {
	recorded, used := store.Identity(c)
	next := cloneContext(c)
	added := addMembers(next, instances, brokers)
	if used && !added {
		return nil
	}
	id, replies, ok := conn.identifyMembers(t, recorded, instances)
	if !ok {
		return nil
	}
	if differ(id, recorded) {
		if err := conn.setAside(store, c); err != nil {
			return err
		}
		// The original may return at the silent addresses. Its brokers refuse the copy's tokens.
		next.HTTP = strings.Join(slices.DeleteFunc(SplitURLs(next.HTTP), func(url string) bool {
			return replies[url] != id && !slices.Contains(instances, url)
		}), ",")
	}
	if err := store.SaveIdentity(next, id); err != nil || !added {
		return err
	}
	return store.Save(next)
}

// identifyMembers returns the cluster of the instances that a token has listed. If it might not be the one
// that t's other addresses belong to, ok is false.
func (conn *Connector) identifyMembers(t *Target, recorded control.ClusterIdentity, instances []string) (id control.ClusterIdentity, _ replies, ok bool) {
	ca := cmp.Or(t.LearnedCA, t.CA)
	all := conn.ask(ca, append(SplitURLs(t.HTTP), instances...), func(url string, id control.ClusterIdentity) bool {
		// A copy takes a context only after a full wait for the original.
		return slices.Contains(instances, url) && !differ(id, recorded)
	})
	// A node that has lost its volume starts a new cluster on its plain port.
	verified := maps.Clone(all)
	maps.DeleteFunc(verified, func(url string, _ control.ClusterIdentity) bool { return !strings.HasPrefix(url, "https://") })
	if len(verified) == 0 {
		verified = all
	}
	id, ok = verified.agreed()
	if !ok {
		conn.term.Warn("warning: the context leads to both a cluster and a restored or promoted copy of it; stop one of them, or correct its addresses")
	}
	// Instances that have not responded may be those of a copy of the recorded cluster.
	return id, all, ok && (id != unknown || recorded == unknown)
}

// asListed returns the context as it was loaded, as far as its record depends on that.
func (t *Target) asListed() *control.Context {
	return &control.Context{HTTP: t.Listed, APIKey: t.APIKey, CA: t.CA}
}

func cloneContext(c *control.Context) *control.Context {
	clone := *c
	clone.Addresses = slices.Clone(c.Addresses)
	return &clone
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
func (conn *Connector) caSaver(t *Target) func(pem []byte) {
	var mu sync.Mutex
	used := t.CA
	return func(pem []byte) {
		mu.Lock()
		defer mu.Unlock()
		store, err := contexts.Locate(conn.process.Getenv)
		if err != nil || (conn.global.Context != "" && conn.global.Context != t.Name) {
			return
		}
		c, err := store.Load(t.Name)
		if err != nil || c.CA != used {
			return
		}
		c.CA = string(pem)
		if err := store.Save(c); err != nil {
			conn.term.Warn("warning: the cluster is replacing its CA, and the context %q was not updated: %v", t.Name, err)
			return
		}
		used = c.CA
	}
}
