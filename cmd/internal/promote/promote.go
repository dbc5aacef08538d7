// SPDX-License-Identifier: Apache-2.0

// Package promote turns a standby's directory into that of a single node. [Run] takes these steps:
//
//  1. For a planned switch, it verifies the copy, makes the primary read-only, and copies the rest.
//  2. It settles the files, and works out what is lost and what Kafka's state needs.
//  3. It writes that report. From here on, no standby follows into the directory.
//  4. It moves deleted logs to lost/, and appends Kafka's corrections and any missing trims.
//  5. It restores the catalog in place. The identity file comes last, and lets a node start.
//  6. It removes the standby's own files.
//
// A run that was killed can be repeated. It keeps the first report, because step 4 removes the evidence.
package promote

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"margay.dev/cmd/internal/backup"
	"margay.dev/cmd/internal/disk"
	"margay.dev/cmd/internal/standby"
	"margay.dev/controlplane/identity"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

// ErrIncomplete means that the promotion needs [Options.Force].
var ErrIncomplete = errors.New("not every shard has a current copy")

// Options configure a promotion. The zero value is for a primary that is lost.
type Options struct {
	// Switch, if set, makes the promotion a planned switch.
	Switch *Switch
	// Force accepts shards whose first copy is unfinished, or that have diverged.
	Force bool
	// Certs is a directory with the CA and its key, for a primary with a separate control plane.
	Certs string

	drill bool // set by Drill
}

// Run promotes the stopped standby in dir. If that has been done, it returns the report again.
func Run(ctx context.Context, fsys vfs.FS, dir string, o Options) (_ *Report, err error) {
	switch done, err := finished(fsys, dir); {
	case err != nil:
		return nil, err
	case done != nil && o.Switch != nil: // the switch may have been abandoned since
		return done, o.Switch.confirm(ctx, done.ReadOnlyVersion, ErrNoLongerPlanned)
	case done != nil:
		return done, nil
	}
	d, err := standby.Open(fsys, dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	p := &promotion{Options: o, fsys: fsys, dir: dir, standby: d, state: d.State()}
	if err := p.run(ctx); err != nil {
		return nil, err
	}
	if o.Switch != nil {
		o.Switch.retire(ctx, p.state.Name, p.report)
	}
	return p.report, removeStandby(fsys, dir)
}

// Drill promotes a copy of the standby in dir, which may be running. to must be missing or empty.
func Drill(ctx context.Context, fsys vfs.FS, dir, to string, o Options) (*Report, error) {
	state, err := standby.Read(fsys, dir)
	if err != nil {
		return nil, err
	}
	if _, err := o.check(&state); err != nil { // before anything is copied
		return nil, err
	}
	if err := standby.Clone(ctx, fsys, dir, to); err != nil {
		return nil, err
	}
	o.drill = true
	return Run(ctx, fsys, to, o)
}

// finished returns the report of a directory that has become a node's, or else nil.
func finished(fsys vfs.FS, dir string) (*Report, error) {
	r, err := readReport(fsys, dir)
	if r == nil {
		return nil, err
	}
	switch _, err := storage.ReadIdentity(fsys, dir); {
	case errors.Is(err, storage.ErrIncomplete):
		return nil, nil
	case err != nil:
		return nil, err
	}
	// A killed run may not have flushed the identity file. Until that is durable, only the standby's own
	// files let the promotion be repeated.
	if err := fsys.SyncDir(dir); err != nil {
		return nil, err
	}
	r.Repeated = true
	return r, removeStandby(fsys, dir)
}

func removeStandby(fsys vfs.FS, dir string) error {
	return disk.RemoveDurably(fsys, filepath.Join(dir, "standby"))
}

// check refuses what the options do not permit. It returns the CA of [Options.Certs], if that is set.
func (o *Options) check(s *standby.State) (authority []byte, err error) {
	if err := backup.CheckClock("the standby's copy", s.CatalogAsOf); err != nil {
		return nil, err
	}
	if o.Switch == nil { // a switch has yet to complete the copy
		if err := o.checkShards(s); err != nil {
			return nil, err
		}
	}
	if o.Certs == "" {
		return nil, nil
	}
	return readAuthority(o.Certs, &s.Catalog)
}

func (o *Options) checkShards(s *standby.State) error {
	for _, shard := range s.Shards {
		switch {
		case o.Force:
		case shard.Diverged:
			return fmt.Errorf("%w: shard %d of %s has stopped: %s", ErrIncomplete, shard.Ref.Shard, shard.Log, shard.Problem)
		case shard.AsOf.IsZero():
			return fmt.Errorf("%w: the first copy of shard %d of %s is unfinished", ErrIncomplete, shard.Ref.Shard, shard.Log)
		}
	}
	return nil
}

func readAuthority(certs string, catalog *control.CatalogExport) ([]byte, error) {
	if catalog.Authority != "" {
		return nil, errors.New("the standby has its primary's CA: leave out --certs")
	}
	cluster, err := identity.ClusterName(certs)
	if err != nil {
		return nil, err
	}
	if cluster != catalog.Cluster {
		return nil, fmt.Errorf("%s has the CA of cluster %q, but the primary is %q", certs, cluster, catalog.Cluster)
	}
	return identity.ReadAuthority(certs)
}

// promotion is one run of steps 1 to 5.
type promotion struct {
	Options
	fsys    vfs.FS
	dir     string
	standby *standby.Dir
	state   standby.State
	report  *Report
}

func (p *promotion) run(ctx context.Context) error {
	authority, err := p.check(&p.state)
	if err != nil {
		return err
	}
	earlier, err := readReport(p.fsys, p.dir) // under the lock
	if err != nil {
		return err
	}
	var readOnly uint64
	if p.Switch != nil {
		if readOnly, err = p.Switch.complete(ctx, p.standby, earlier); err != nil {
			return err
		}
	}
	if err := p.standby.Settle(); err != nil {
		return err
	}
	p.state = p.standby.State()
	if err := p.checkShards(&p.state); err != nil { // Settle may have found damage
		return err
	}
	if authority != nil {
		p.state.Catalog.Authority = string(authority)
	}
	p.report = newReport(&p.state, time.Now())
	p.report.Planned, p.report.ReadOnlyVersion = p.Switch != nil, readOnly
	p.report.Drill = p.drill || earlier != nil && earlier.Drill
	p.report.checkObjects(ctx, p.fsys, p.dir, &p.state)
	appends, err := p.planKafka(ctx)
	if err != nil {
		return err
	}
	if earlier != nil && !earlier.Planned {
		p.report.Findings = earlier.Findings
	}
	if err := p.report.write(p.fsys, p.dir); err != nil {
		return err
	}
	if err := p.standby.SetAsideDeleted(); err != nil {
		return err
	}
	for ref, batches := range appends {
		if err := p.appendTo(ref, batches); err != nil {
			return err
		}
	}
	if err := p.appendTrims(); err != nil {
		return err
	}
	var stored []storage.ShardRef
	for _, s := range p.state.Shards {
		if s.Length > 0 {
			stored = append(stored, storage.ShardRef{Log: s.Ref.Log, Shard: s.Ref.Shard})
		}
	}
	return backup.RestoreInPlace(ctx, p.fsys, p.dir, &p.state.Catalog, p.state.Logs, stored)
}
