// SPDX-License-Identifier: Apache-2.0

package connect

import (
	"crypto/x509"
	"errors"
	"slices"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/contexts"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

// SaveLocal makes the node known to the user's commands. A machine without a home directory (a
// container) still serves: DATA/context.yaml has everything a client needs. id is the node's cluster.
func (conn *Connector) SaveLocal(c *control.Context, id control.ClusterIdentity, file string) (where, use string) {
	withFile := " --context " + command.QuoteForShell(file)
	store, err := contexts.Locate(conn.process.Getenv)
	if err == nil {
		err = conn.freeName(store, c, id)
	}
	conn.RecordIdentity(c, id) // after freeName, which may need the earlier record of the same URLs and key
	if errors.Is(err, errOthersContext) {
		conn.term.Warn("the context %q belongs to another node and was not changed; this node's context is in %s\n"+
			"to use that instead, run `margay context add %[1]s %[3]s`", c.Name, file, command.QuoteForShell(file))
		return file, withFile
	}
	if err == nil {
		saved := *c
		if old, err := store.Load(c.Name); err == nil {
			KeepRegistry(&saved, old)
		}
		err = store.Save(&saved)
	}
	if err != nil {
		conn.term.Warn("the context was saved only in %s: %v", file, err)
		return file, withFile
	}
	where = store.Path(c.Name)
	if current, err := store.Current(); err != nil || current != c.Name {
		return where, " --context " + c.Name
	}
	return where, ""
}

// RecordIdentity records which cluster a node's context belongs to, for the commands that get it as a file.
func (conn *Connector) RecordIdentity(c *control.Context, id control.ClusterIdentity) {
	if store, err := contexts.Locate(conn.process.Getenv); err == nil && id != unknown {
		_ = store.SaveIdentity(c, id) // without the record, commands ask
	}
}

// errOthersContext means that a context's name is taken by another cluster, or by a running copy of this one.
var errOthersContext = errors.New("the context belongs to another node")

// freeName returns nil once c, whose cluster is id, may replace the stored context of its name. Every later
// command then goes to this node.
func (conn *Connector) freeName(store contexts.Store, c *control.Context, id control.ClusterIdentity) error {
	old, err := store.Load(c.Name)
	if err != nil || slices.Equal(old.Addresses, c.Addresses) { // it reaches no other node
		return nil //nolint:nilerr // an unreadable context is replaced
	}
	recorded, _ := store.Identity(old)
	if recorded != unknown && recorded == id { // this node has moved, or is a fellow member
		return nil
	}
	if unrelated(recorded, id) || !sharesCA(old, c) {
		return errOthersContext
	}
	for _, reply := range conn.ask(old.CA, SplitURLs(old.ControlPlanes()), nil) {
		if reply != id {
			return errOthersContext
		}
	}
	// A copy takes the place of an original that has stopped. That may return, so its context is kept.
	return conn.setAside(store, old)
}

// setAside keeps a context whose name passes to another history.
func (conn *Connector) setAside(store contexts.Store, old *control.Context) error {
	name, err := store.SetAside(*old)
	if err == nil {
		conn.term.Warn("the context %q now leads to other addresses, which may be those of a restored or promoted copy; the earlier one is kept as %q", old.Name, name)
	}
	return err
}

// sharesCA reports whether two contexts trust a common certificate. If not, neither reaches the other's nodes.
func sharesCA(a, b *control.Context) bool {
	others := control.ParseCAs([]byte(b.CA))
	return a.CA == b.CA || slices.ContainsFunc(control.ParseCAs([]byte(a.CA)), func(ca *x509.Certificate) bool {
		return slices.ContainsFunc(others, ca.Equal)
	})
}

// KeepRegistry gives c, which a node has built, the registry that a user has set in the context that c
// replaces.
func KeepRegistry(c, old *control.Context) {
	if r := old.SchemaRegistry; r != nil && r.Chosen && sharesCA(old, c) {
		c.SchemaRegistry = r
	}
}

// SetRegistry replaces the registry of the context in use. A nil r removes it.
func (conn *Connector) SetRegistry(r *control.SchemaRegistry) error {
	c, err := conn.ChosenContext()
	if err != nil {
		return err
	}
	if c == nil {
		return &exit.Error{Err: errors.New("no context is current"), Code: exit.NotThere, Do: "choose one with `margay context use NAME` or --context"}
	}
	c.SchemaRegistry = r
	if isContextFile(conn.global.Context) {
		return control.SaveContext(conn.global.Context, c)
	}
	store, err := contexts.Locate(conn.process.Getenv)
	if err != nil {
		return err
	}
	return store.Save(c)
}
