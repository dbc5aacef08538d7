// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/boltdb"
	"margay.dev/controlplane/internal/coordinator"
	"margay.dev/controlplane/internal/placement"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// export adds the node's CA, without which its clients would not trust a restored node.
func (s *Server) export(ctx context.Context) (control.CatalogExport, error) {
	e, err := s.store.Export(ctx)
	e.Authority = string(s.certs.ExportCA())
	return e, err
}

// ExportedLogs checks that this release can read an export, and returns its logs in order of id.
func ExportedLogs(e *control.CatalogExport) ([]control.Log, error) { return store.ExportedLogs(e) }

// ExportedScrapers returns the metrics keys of an export, as [brokerapi.Access.IsScraper] needs them.
func ExportedScrapers(e *control.CatalogExport) (*brokerapi.Access, error) {
	return store.ExportedScrapers(e)
}

// RestoreConfig describes a backup and the brokers to restore it to.
type RestoreConfig struct {
	Backup  string // unique id of the backup
	Catalog *control.CatalogExport
	Logs    []control.Log // those of [ExportedLogs] that the backup holds
	Cluster string
	// Brokers have an ID and optionally a Rack.
	Brokers []brokerapi.Node
	// Single is set if the only broker is a single node, which embeds its control plane.
	Single bool
	// Complete is set if Catalog is the old cluster's last state, as in a planned switch. Otherwise logs may be
	// lost, so every new log skips offsets.
	Complete bool
	// Replicas replaces each log's number of replicas, unless it is zero.
	Replicas int
	// NewTrust leaves out the backup's CA, API keys and single sign-on providers. No backup has signing
	// keys, invitations or the keys of members.
	NewTrust bool
	// Certs is the directory with the CA of Brokers. With NewTrust, it must not be the old cluster's.
	Certs string
}

// RestorePlan places the shards of a backup on brokers. It depends only on its configuration, so
// each host can compute it and restore its own part.
type RestorePlan struct {
	cfg  RestoreConfig
	sets map[control.ShardRef][]string
	sum  []byte // hash of the backup's id and the replica sets

	version uint64 // see [RestorePlan.RestoredVersion]
}

// PlanRestore returns the plan for a configuration.
func PlanRestore(cfg RestoreConfig) (*RestorePlan, error) {
	if cfg.NewTrust {
		if err := checkNewCerts(cfg); err != nil {
			return nil, err
		}
		cfg.Catalog = store.WithoutTrust(cfg.Catalog)
	}
	nodes, index := make([]placement.Node, len(cfg.Brokers)), map[string]int{}
	for i, b := range cfg.Brokers {
		if err := identity.CheckNode(b.ID); err != nil {
			return nil, err
		}
		if _, twice := index[b.ID]; twice {
			return nil, fmt.Errorf("broker %s is listed twice", b.ID)
		}
		nodes[i], index[b.ID] = placement.Node{ID: b.ID, Rack: b.Rack}, i
	}
	cfg.Logs = slices.Clone(cfg.Logs)
	p, sum := &RestorePlan{cfg: cfg, sets: map[control.ShardRef][]string{}}, sha256.New()
	sum.Write([]byte(cfg.Backup))
	for i := range cfg.Logs {
		l := &cfg.Logs[i]
		if l.Replicas = cmp.Or(cfg.Replicas, l.Replicas); l.System() {
			l.Replicas = min(l.Replicas, len(nodes))
		}
		if cfg.Replicas != 0 && !cfg.Single { // a choice, to which the cluster must add no copies
			l.OneCopy = cfg.Replicas == 1 && !l.System()
		}
		if most := min(len(nodes), control.MaxReplicas); l.Replicas < 1 || l.Replicas > most {
			return nil, fmt.Errorf("log %s cannot have %d replicas on these brokers: choose from 1 to %d",
				l.FullName(), l.Replicas, most)
		}
		for shard, set := range placement.Place(nodes, l.ID, l.Shards, l.Replicas) {
			nodes[index[set[0]]].Leads++
			for _, member := range set {
				nodes[index[member]].Copies++
			}
			slices.Sort(set)
			p.sets[control.ShardRef{Log: l.ID, Shard: uint32(shard)}] = set
			sum.Write(fmt.Append(nil, set))
		}
	}
	p.sum = sum.Sum(nil)
	return p, nil
}

// checkNewCerts refuses a directory of certificates that the backup shows to be the old cluster's.
func checkNewCerts(cfg RestoreConfig) error {
	if cfg.Single {
		return nil
	}
	const remedy = "create new certificates with `margay cert` in an empty directory"
	trusted, err := identity.ReadPEM(filepath.Join(cfg.Certs, "ca.crt"))
	if err != nil {
		return err
	}
	for _, old := range control.ParseCAs([]byte(cfg.Catalog.Authority)) {
		if slices.ContainsFunc(control.ParseCAs(trusted), old.Equal) {
			return fmt.Errorf("%s has the CA of the backup: %s", cfg.Certs, remedy)
		}
	}
	// The backup of a separate control plane has no CA, but its admin key is derived from the secret.
	admin, _ := identity.AdminKey(cfg.Certs) // a broker's directory has no secret
	id, ok := identity.KeyID(admin)
	if ok && store.MentionsKey(cfg.Catalog, id) {
		return fmt.Errorf("%s has the %s of the backup: %s", cfg.Certs, identity.SecretFile, remedy)
	}
	return nil
}

// Holds reports whether a broker gets a copy of a shard.
func (p *RestorePlan) Holds(broker string, shard control.ShardRef) bool {
	return slices.Contains(p.sets[shard], broker)
}

// DiskPrefix returns the first bytes of the id of every restored data directory. The restored catalog
// refuses a broker without them. The rest must be random, so that a directory that is restored again
// later counts as wiped.
func (p *RestorePlan) DiskPrefix() []byte { return slices.Clone(p.sum[:8]) }

// Format returns the format version of the restored catalog. Every restored data directory must record it,
// so that a release that cannot serve the result refuses to start.
func (p *RestorePlan) Format() control.Format {
	return max(ExportFormat(p.cfg.Catalog), control.FormatMinimum)
}

// WriteCatalog creates the catalog in one commit, in either a directory or a Postgres database. If
// a catalog exists there, it fails and changes nothing.
func (p *RestorePlan) WriteCatalog(ctx context.Context, dir, postgresURL string) error {
	if ca := p.cfg.Catalog.Authority; p.cfg.Single && ca != "" {
		if err := identity.ImportCA(filepath.Join(dir, "identity"), []byte(ca)); err != nil {
			return err
		}
	}
	in := &instance{cfg: InstanceConfig{Dir: dir, Postgres: postgresURL}}
	s, err := in.openStore(ctx)
	if errors.Is(err, catalog.ErrForeign) { // it has sealed keys
		return errCatalogExists
	}
	if err != nil {
		return err
	}
	return errors.Join(s.Transact(ctx, p.write), s.Close())
}

// RestoredVersion returns the [brokerapi.Snapshot.RestoredVersion] of the catalog, once
// [RestorePlan.WriteCatalog] has succeeded.
func (p *RestorePlan) RestoredVersion() uint64 { return p.version }

var errCatalogExists = fmt.Errorf("the destination already has a catalog: %w", fs.ErrExist)

// beyond returns a generation or catalog version above any that can have followed stored. Clients
// notice a restore only if those never repeat. Both rise by far less than one per microsecond, even
// when a single node skips generations, so this also holds if a backup is restored twice.
func beyond(stored uint64, now time.Time) uint64 {
	return max(stored+minSkip, uint64(max(now.UnixMicro(), 0)))
}

func (p *RestorePlan) write(tx *store.Tx) error {
	if tx.Head.Version != 0 {
		return errCatalogExists
	}
	e, now := p.cfg.Catalog, tx.Now()
	version := beyond(e.Version, now)
	p.version = version
	tx.SkipPast(version)
	tx.PutMeta(store.Meta{
		Cluster: p.cfg.Cluster, Granted: now,
		RestoredVersion: version, RestoredDisks: hex.EncodeToString(p.DiskPrefix()),
	})
	for _, b := range p.cfg.Brokers {
		tx.PutNode(store.Node{Node: b, Registered: now})
	}
	for _, l := range p.cfg.Logs {
		l.Version = version
		tx.PutLog(store.Log{Log: coordinator.Withdrawn(l)})
	}
	for ref, set := range p.sets {
		tx.Assign(p.firstAssignment(ref, set, beyond(e.Generation, now)))
	}
	own, renamed := store.AdminKeyName, "" // instances derive it from their secret
	if p.cfg.Single {
		// The node replaces its own key at the first start, but clients still use the old one.
		own, renamed = "local", fmt.Sprint("local-", now.UnixMilli())
	}
	if err := tx.PutExported(e.Rows, own, renamed); err != nil {
		return err
	}
	tx.AuditRestore(e.Rows)
	tx.RaiseFormat(p.Format(), 0) // after the exported rows, so that it replaces a raise that was unfinished
	lostEarlier, err := store.HasLostLogs(e)
	if lostEarlier || !p.cfg.Complete {
		tx.NoteLostLogs()
	}
	return err
}

// firstAssignment returns a restored shard's assignment. In a cluster, its replicas elect the leader.
// Their disks stay unnamed until each broker registers, because part of a disk's id is random.
func (p *RestorePlan) firstAssignment(ref control.ShardRef, members []string, generation uint64) brokerapi.Assignment {
	a := brokerapi.Assignment{Log: ref.Log, Shard: ref.Shard, Generation: generation}
	if p.cfg.Single { // a single node has no elections
		a.Leader = members[0]
		return a
	}
	a.Replication = &brokerapi.Replication{Members: members}
	for _, node := range members {
		a.Replication.Copies = append(a.Replication.Copies, brokerapi.Copy{Node: node, Generation: generation})
	}
	return a.Collapse()
}

// StoredLogs reads the catalog of a stopped single node from its [Config.Dir], and changes nothing. It sets
// only Cluster, RestoredVersion and Logs. If there is no catalog, the error matches [io/fs.ErrNotExist].
func StoredLogs(dir string) (brokerapi.Snapshot, error) {
	rows, err := boltdb.Rows(filepath.Join(dir, CatalogName))
	if err != nil {
		return brokerapi.Snapshot{}, err
	}
	return store.StoredLogs(rows)
}
