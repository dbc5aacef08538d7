// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"margay.dev/controlplane/election"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// maxFormer bounds the earlier processes that are remembered for each node.
const maxFormer = 16

func (c *Coordinator) register(ctx context.Context, from caller, r brokerapi.Registration) (out brokerapi.Registered, err error) {
	if r.Node.ID != from.node {
		return out, code.New(code.PermissionDenied, "the certificate is for node %q, not %.100q", from.node, r.Node.ID)
	}
	r.Node.Incarnation = from.incarnation
	if err := c.awaitTakeover(ctx, from, r.Replaces); err != nil {
		return out, err
	}
	if err := c.awaitEarlierBrokers(ctx, &r); err != nil {
		return out, err
	}
	var lost int
	err = c.store.Transact(ctx, func(tx *store.Tx) error {
		old, ok := tx.Nodes[from.node]
		if !ok {
			old = tx.Removed[from.node]
		}
		out.StartID, lost = old.Incarnation.StartID, 0
		if err := from.check(tx.State); !errors.Is(err, refusalError(brokerapi.Unregistered)) {
			return err
		}
		if err := checkFormat(tx.State, &r); err != nil {
			return err
		}
		if err := checkKafkaID(tx.State, r.Node); err != nil {
			return err
		}
		if !from.incarnation.Continues(old.Incarnation) {
			if r.Replaces != old.Incarnation.StartID {
				return nil
			}
			lost = loseAll(tx, from.node)
		} else if !ok || old.Incarnation.StartID != "" {
			loseCopies(tx, from.node, false)
		} else { // a restored broker that has not run before
			nameRestoredDisk(tx, from)
		}
		tx.RaiseFormat(c.firstFormat(tx.State, &r), 0)
		c.brokersChanged(tx)
		n := store.Node{Node: r.Node, Registered: tx.Now(), Draining: ok && old.Draining, Formats: r.Formats}
		if old.ID != "" {
			n.Former = append([]string{old.Incarnation.StartID}, old.Former[:min(len(old.Former), maxFormer-1)]...)
		}
		tx.PutNode(n)
		tx.Record(control.Event{
			Kind: control.EventRegistered, Node: n.ID,
			Message: fmt.Sprintf("%s registered at %s (start %d)", n.ID, n.Address, n.Incarnation.Starts),
		})
		out.StartID = from.incarnation.StartID
		return nil
	})
	c.noteDenial(from.node, err)
	if err == nil && lost > 0 {
		c.log.Error("broker has a new or restored data directory; its copies no longer count", "node", from.node, "shards", lost)
	}
	return out, err
}

// checkKafkaID refuses a broker that Kafka clients would take for another.
func checkKafkaID(st *store.State, n brokerapi.Node) error {
	if n.KafkaAddress == "" {
		return nil
	}
	id := control.KafkaBrokerID(n.ID)
	for name, other := range st.Nodes {
		if name != n.ID && other.KafkaAddress != "" && control.KafkaBrokerID(name) == id {
			return code.New(code.PermissionDenied, "the names %s and %s hash to the same Kafka broker id %d: give this broker another name", n.ID, name, id)
		}
	}
	return nil
}

// afterRestart returns a shard's assignment once node has restarted, and whether it changed. A memory
// log loses its copy with every restart; if that was the only one, it simply starts empty.
func afterRestart(a brokerapi.Assignment, storage, node string, wiped bool) (brokerapi.Assignment, bool) {
	switch memory := storage == control.StorageMemory; {
	case memory && a.Replication != nil:
		return election.Lose(a, node)
	case wiped && (!memory || a.Elects()): // the assignment names the old disk
		return election.Wipe(a, node)
	}
	return a, false
}

func loseCopies(tx *store.Tx, node string, wiped bool) (lost int) {
	for _, s := range tx.Shards {
		if a, changed := afterRestart(s.Assignment, tx.Logs[s.Log].Storage, node, wiped); changed {
			tx.Assign(a)
			lost++
		}
	}
	return lost
}

// loseAll marks every copy on a wiped node as lost and returns their number.
func loseAll(tx *store.Tx, node string) int {
	lost := loseCopies(tx, node, true)
	tx.Record(control.Event{
		Kind: control.EventLost, Node: node,
		Message: fmt.Sprintf("%s has a new or restored data directory and lost its copy of %d shards", node, lost),
	})
	return lost
}

// checkRestored refuses a broker whose directory does not belong to the catalog that
// `margay restore` wrote. Merging its state would undo the restore, and registering a directory
// that the operator forgot to restore would mark its copies as lost.
func (from caller) checkRestored(st *store.State) error {
	if from.head.Version != 0 && from.head.Version < st.Meta.RestoredVersion {
		return code.New(code.PermissionDenied, "the data directory of %s is from before the cluster was restored: "+
			"stop the broker, move the directory away and run `margay restore --name %[1]s`; "+
			"to keep the brokers' data instead, start the control plane on its earlier catalog or an empty one", from.node)
	}
	n, listed := st.Nodes[from.node]
	first := listed && n.Incarnation.StartID == ""
	if first && !strings.HasPrefix(from.incarnation.Disk, st.Meta.RestoredDisks) {
		return code.New(code.PermissionDenied, "the cluster was restored, but not the data directory of "+
			"%s: run `margay restore` with the catalog's backup, --brokers and --replicas", from.node)
	}
	return nil
}

// nameRestoredDisk ties the copies that `margay restore` assigned to a broker to the directory with
// which it first registers. That happens in the commit of the registration, so the broker never sees
// them without a disk. If its directory is restored again, it has another disk and loses them.
func nameRestoredDisk(tx *store.Tx, from caller) {
	unnamed := func(c brokerapi.Copy) bool { return c.Node == from.node && c.Disk == "" }
	for _, shard := range tx.Shards {
		a := shard.Assignment
		switch {
		case unnamed(a.Single.Copy):
			a.Single.Copy.Disk = from.incarnation.Disk
		case a.Replication != nil && slices.ContainsFunc(a.Replication.Copies, unnamed):
			r := *a.Replication
			r.Copies = slices.Clone(r.Copies)
			r.Copies[slices.IndexFunc(r.Copies, unnamed)].Disk = from.incarnation.Disk
			a.Replication = &r
		default:
			continue
		}
		tx.Assign(a)
	}
}
