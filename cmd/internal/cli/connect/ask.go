// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/wire/control"
)

// A restored or promoted copy has its original's CA and keys, and may have a member's address. Only a
// cluster's [control.ClusterIdentity] tells the two apart, so this file asks for that.

const (
	// maxAsk bounds the wait for a silent address, which may also take only half of --timeout.
	maxAsk = 5 * time.Second
	// askGrace is the wait for the other addresses after a decisive reply.
	askGrace = 300 * time.Millisecond
)

// unknown is the identity of a cluster that has not responded.
var unknown control.ClusterIdentity

// replies holds the identity at each URL that has responded.
type replies map[string]control.ClusterIdentity

// ask asks all URLs concurrently, and sends no credential. If decisive is not nil and returns true for a
// reply, the others have only askGrace left.
func (conn *Connector) ask(ca string, urls []string, decisive func(url string, id control.ClusterIdentity) bool) replies {
	timeout := min(conn.global.Timeout/2, maxAsk)
	if timeout <= 0 {
		timeout = maxAsk
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	grace := time.AfterFunc(timeout, cancel)
	defer grace.Stop()
	all := replies{}
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, url := range slices.Compact(slices.Sorted(slices.Values(urls))) {
		asking.Go(func() {
			id, responded := askOne(ctx, ca, url)
			if !responded {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			all[url] = id
			if decisive != nil && decisive(url, id) {
				grace.Reset(askGrace)
			}
		})
	}
	asking.Wait()
	return all
}

func askOne(ctx context.Context, ca, url string) (_ control.ClusterIdentity, responded bool) {
	c, err := control.NewClient(control.ClientConfig{Address: url, CA: []byte(ca), AllowPlain: true})
	if err != nil {
		return unknown, false
	}
	defer c.Close()
	id, err := c.Identity(ctx)
	return id, err == nil
}

func anyReply(string, control.ClusterIdentity) bool { return true }

// Identify asks a running cluster for its identity. It returns the zero value if that fails.
func (conn *Connector) Identify(c *control.Context) control.ClusterIdentity {
	id, _ := conn.ask(c.CA, SplitURLs(c.ControlPlanes()), anyReply).agreed()
	return id
}

// from returns the replies of some URLs, in their order.
func (r replies) from(urls []string) (ids []control.ClusterIdentity) {
	for _, url := range urls {
		if id, responded := r[url]; responded {
			ids = append(ids, id)
		}
	}
	return ids
}

// agreed returns the identity that the replies name, or unknown if there are none. If they name several,
// ok is false.
func (r replies) agreed() (id control.ClusterIdentity, ok bool) {
	for _, other := range r {
		if differ(id, other) {
			return unknown, false
		}
		id = other
	}
	return id, true
}

// differ reports whether two identities are both known, and not the same.
func differ(a, b control.ClusterIdentity) bool { return a != unknown && b != unknown && a != b }

// unrelated reports whether two identities are both known, and neither is a copy of the other's cluster.
func unrelated(a, b control.ClusterIdentity) bool { return differ(a, b) && a.Cluster != b.Cluster }

// SplitURLs splits a list of URLs at its commas.
func SplitURLs(list string) []string {
	return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
}
