// SPDX-License-Identifier: Apache-2.0

package command

import (
	"crypto/x509"
	"slices"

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
// address. Replacing it would send every later command to this node.
func othersContext(store contexts.Store, c *control.Context) bool {
	old, err := store.Load(c.Name)
	return err == nil && old.CA != c.CA && !succeeds(c.CA, old.CA) && !slices.Equal(old.Addresses, c.Addresses)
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
