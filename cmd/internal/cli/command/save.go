// SPDX-License-Identifier: Apache-2.0

package command

import (
	"context"
	"crypto/x509"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"margay.dev/cmd/internal/contexts"
	"margay.dev/wire/control"
)

// SaveLocal makes the node known to the user's commands. A machine without a home directory (a
// container) still serves: DATA/context.yaml has everything a client needs.
func (a *App) SaveLocal(c *control.Context, file string) (where, use string) {
	withFile := " --context " + QuoteForShell(file)
	store, err := contexts.Locate(a.Getenv)
	if err == nil && othersContext(store, c) {
		a.Warn("the context %q belongs to another node and was not changed; this node's context is in %s\n"+
			"to use that instead, run `margay context add %[1]s %[3]s`", c.Name, file, QuoteForShell(file))
		return file, withFile
	}
	if err == nil {
		err = store.Save(c)
	}
	if err != nil {
		a.Warn("the context was saved only in %s: %v", file, err)
		return file, withFile
	}
	where = store.Path(c.Name)
	if current, err := store.Current(); err != nil || current != c.Name {
		return where, " --context " + c.Name
	}
	return where, ""
}

// othersContext reports whether the context of this name belongs to another cluster at another
// address, or to a running copy of this one. Replacing it would send every later command to this node.
func othersContext(store contexts.Store, c *control.Context) bool {
	old, err := store.Load(c.Name)
	switch {
	case err != nil, slices.Equal(old.Addresses, c.Addresses):
		return false
	case old.CA != c.CA && !succeeds(c.CA, old.CA):
		return true
	case old.APIKey == c.APIKey: // this node has moved; a restored or promoted one gets a new key
		return false
	case old.HTTP == c.HTTP, slices.ContainsFunc(c.Addresses, (&Target{Context: *old}).has): // a fellow member
		return false
	}
	return anyListens(old.HTTP) // a copy takes the place of an original that is gone
}

// anyListens reports whether one of the comma-separated URLs accepts a connection. It sends nothing.
func anyListens(urls string) bool {
	dialer := net.Dialer{Timeout: time.Second}
	for address := range strings.SplitSeq(urls, ",") {
		u, err := url.Parse(address)
		if err != nil {
			continue
		}
		if conn, err := dialer.DialContext(context.Background(), "tcp", u.Host); err == nil {
			_ = conn.Close() // nothing was written
			return true
		}
	}
	return false
}

// succeeds reports whether next has a CA that a rotation has created for a cluster in old.
func succeeds(next, old string) bool {
	for _, ca := range control.ParseCAs([]byte(next)) {
		sameCluster := func(other *x509.Certificate) bool { return other.Subject.CommonName == ca.Subject.CommonName }
		if control.CAGeneration(ca) > 1 && slices.ContainsFunc(control.ParseCAs([]byte(old)), sameCluster) {
			return true
		}
	}
	return false
}
