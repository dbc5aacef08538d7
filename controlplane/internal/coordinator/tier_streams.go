// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file lists the streams in the store, and derives the settings with which one is recovered.

// StoredStreams lists the streams in the brokers' store, in order of name.
func (c *Coordinator) StoredStreams(ctx context.Context, attempt string) (control.StoredStreams, error) {
	out := control.StoredStreams{Attempt: cmp.Or(attempt, rand.Text()), Items: []control.StoredStream{}}
	logs, err := c.storedLogs(ctx, time.Now().Add(storeJobWait), out.Attempt, batch.LogID{})
	if errors.Is(err, errPending) {
		out.Pending = true
		return out, nil
	}
	if err != nil {
		return out, err
	}
	err = c.store.View(ctx, func(st *store.State) error {
		for _, l := range logs {
			s := control.StoredStream{ID: l.ID.String(), Shards: l.Shards, Objects: l.Objects, Bytes: l.Bytes}
			if l.Settings != nil {
				s.Name, s.Settings = l.Settings.FullName(), new(control.NewLogDocument(l.Settings))
			}
			own, known := st.Logs[l.ID]
			if known {
				s.Name, s.InCluster, s.Shards = own.FullName(), true, max(s.Shards, own.Shards)
			}
			if !own.Deleted {
				out.Items = append(out.Items, s)
			}
		}
		return nil
	})
	slices.SortStableFunc(out.Items, func(a, b control.StoredStream) int { return strings.Compare(a.Name, b.Name) })
	return out, err
}

func (c *Coordinator) storedLogs(ctx context.Context, deadline time.Time, attempt string, only batch.LogID) ([]brokerapi.StoredLog, error) {
	brokers, err := c.tierBrokers(ctx, "read the store")
	if err != nil {
		return nil, err
	}
	results, err := c.runStoreJobs(ctx, deadline, map[string]brokerapi.StoreJob{brokers[0]: {Attempt: attempt, Only: only}})
	if err != nil {
		return nil, err
	}
	return results[0].Logs, nil
}

func refuseRecovery(format string, args ...any) error {
	return code.New(errTierRefused, "recover the stream: "+format, args...)
}

// checkExisting refuses to recover into a stream that cannot take all objects, or that has another name.
func checkExisting(l *control.Log, stored *brokerapi.StoredLog, req *control.RecoverRequest) error {
	switch {
	case l.Deleted:
		return refuseRecovery("%s was deleted", l.FullName())
	case req.Name != "" && control.StoredName(req.Name) != l.FullName():
		return refuseRecovery("the cluster has it as %s, and cannot give it another name", l.FullName())
	case !l.Tiered: // a backup from before it was tiered
		return refuseRecovery("it is not tiered in this cluster: first run `margay stream update %s --tiered`", l.FullName())
	case l.Shards < stored.Shards:
		return refuseRecovery("it has fewer shards than in the store: first run `margay stream update %s --shards %d --move-keys`",
			l.FullName(), stored.Shards)
	}
	return checkLayout(l, req)
}

// checkLayout refuses a request that contradicts known settings, which decide the shard of each key.
func checkLayout(l *control.Log, req *control.RecoverRequest) error {
	partitioner := cmp.Or(l.Partitioner, control.PartitionerXXH64)
	sameShards := cmp.Or(req.Shards, l.Shards) == l.Shards && cmp.Or(req.FirstShards, l.FirstShards) == l.FirstShards
	if sameShards && cmp.Or(req.Partitioner, partitioner) == partitioner {
		return nil
	}
	return refuseRecovery("it has %d shards, at first %d, and the partitioner %s: leave those settings out",
		l.Shards, cmp.Or(l.FirstShards, l.Shards), partitioner)
}

// recoveredLog returns the settings of a stream that the catalog lacks.
func recoveredLog(st *store.State, stored *brokerapi.StoredLog, req *control.RecoverRequest) (l control.Log, err error) {
	brokers := max(accepting(st), 1)
	switch {
	case stored.Shards == 0:
		return l, code.New(code.NotFound, "neither the cluster nor the store has a stream with id %s", stored.ID)
	case stored.Settings != nil:
		l = describedLog(stored, brokers)
	case req.Name == "":
		return l, refuseRecovery("the store does not have the name of %s: give it with --as", stored.ID)
	default:
		spec := control.LogSpec{Shards: new(max(req.Shards, stored.Shards)), Partitioner: &req.Partitioner, Tiered: new(true)}
		l, _ = spec.LogFor(control.PresetStream, "", "", brokers) // it is validated once it has its name
		l.ID, l.FirstShards = stored.ID, req.FirstShards
	}
	if req.Name != "" {
		was, name := l.Name, control.StoredName(req.Name)
		if l.Tenant, l.Namespace, l.Name, err = control.SplitName(name, "", ""); err != nil {
			return l, refuseRecovery("%w", err)
		}
		if name != req.Name {
			l.KafkaName = path.Base(req.Name)
		} else if l.Name != was {
			l.KafkaName = ""
		}
	}
	if problems := l.ValidateFor(brokers); len(problems) > 0 {
		return l, refuseRecovery("invalid settings: %v", problems)
	}
	if l.System() {
		return l, refuseRecovery("the name %s is reserved", l.FullName())
	}
	if other, err := st.Named(catalog.NameOf(&l)); err == nil {
		return l, code.New(code.AlreadyExists, "recover the stream: another %s has the name %s: choose a name with --as", other.Preset, l.FullName())
	}
	return l, checkLayout(&l, req)
}

func describedLog(stored *brokerapi.StoredLog, brokers int) control.Log {
	l := Withdrawn(*stored.Settings)
	if stored.Shards > l.Shards { // the description is from before they were added
		l.FirstShards = cmp.Or(l.FirstShards, l.Shards)
		l.Shards = stored.Shards
	}
	l.Replicas = min(l.Replicas, brokers)
	l.Tiered = true // a restored catalog may have forgotten it
	return l
}
