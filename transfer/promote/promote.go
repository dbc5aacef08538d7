// SPDX-License-Identifier: Apache-2.0

// Package promote turns a standby's directory into that of a single node. [Run] takes these steps:
//
//  1. For a planned switch, it checks the primary and verifies the copy. It then makes the primary
//     read-only, which records the handover, and copies the rest.
//  2. It settles the files, and works out what is lost and what Kafka's state needs.
//  3. It writes that report. From here on, no standby follows into the directory.
//  4. It moves deleted logs to lost/, and appends Kafka's corrections and any missing trims.
//  5. It restores the catalog in place, with the offsets to skip. The identity file comes last, and lets a
//     node start.
//  6. It removes the standby's own files.
//
// Step 5 is rehearsed before the primary becomes read-only, or else before step 3.
//
// A run that was killed can be repeated. It keeps the first report, because step 4 removes the evidence.
//
// This package is not an API: it changes freely between releases.
package promote

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/backup"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/standby"
	"margay.dev/wire/batch"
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
	// Deleted makes a [Drill] include the deleted logs that the standby still keeps.
	Deleted bool
	// SkipOffsets is [backup.Skip.Least]. A planned switch skips offsets only if it is set.
	SkipOffsets uint64

	drill    bool // set by Drill
	revivals []standby.Revival
}

// Run promotes the stopped standby in dir. If that has been done, it returns the report again.
func Run(ctx context.Context, fsys vfs.FS, dir string, o Options) (_ *Report, err error) {
	switch done, err := finished(fsys, dir); {
	case err != nil:
		return nil, err
	case done != nil:
		return done, o.repeat(ctx, fsys, dir, done)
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
	if o.Deleted {
		if o.revivals, err = standby.Revive(fsys, to); err != nil {
			return nil, err
		}
	}
	o.drill = true
	r, err := Run(ctx, fsys, to, o)
	if err != nil && !errors.Is(err, vfs.ErrLocked) { // a locked directory is another command's
		err = errors.Join(err, emptyDrill(fsys, to))
	}
	return r, err
}

// emptyDrill removes a failed drill's files, so that it can be repeated. The directory was empty before,
// and may be a mount point.
func emptyDrill(fsys vfs.FS, dir string) error {
	names, err := disk.List(fsys, dir)
	for _, name := range names {
		if name != "lost+found" {
			err = errors.Join(err, disk.RemoveAll(fsys, filepath.Join(dir, name)))
		}
	}
	return err
}

// repeat applies the options to a directory whose promotion has finished.
func (o *Options) repeat(ctx context.Context, fsys vfs.FS, dir string, done *Report) error {
	if o.Switch != nil {
		if err := o.Switch.repeat(ctx, done); err != nil {
			return err
		}
	}
	if o.Certs != "" {
		o.addCerts(fsys, dir, done)
	}
	return nil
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

// promotion is one run of steps 1 to 5.
type promotion struct {
	Options
	fsys    vfs.FS
	dir     string
	standby *standby.Dir
	state   standby.State
	report  *Report
}

// completeSwitch takes step 1. The result is the primary's order.
func (p *promotion) completeSwitch(ctx context.Context, earlier *Report, authority []byte) (control.ReadOnly, error) {
	if err := p.rehearse(ctx, earlier); err != nil {
		return control.ReadOnly{}, err
	}
	h, err := readHandover(p.fsys, p.dir, p.state.Name)
	if err != nil {
		return control.ReadOnly{}, err
	}
	return p.Switch.complete(ctx, p.standby, h, earlier, authority)
}

// rehearse tries step 5 without effect. Once an earlier run has taken step 3, a failure has nothing to spare.
func (p *promotion) rehearse(ctx context.Context, earlier *Report) error {
	if earlier != nil {
		return nil
	}
	return backup.RehearseInPlace(ctx, p.fsys, p.dir, &p.state.Catalog, p.state.Logs)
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
	var readOnly control.ReadOnly
	if p.Switch != nil {
		if readOnly, err = p.completeSwitch(ctx, earlier, authority); err != nil {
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
	if p.Switch != nil {
		p.report.Planned = true
		p.report.ReadOnlyVersion, p.report.Handover = readOnly.Version, readOnly.Handover.ID
		p.report.Warnings = append(p.report.Warnings, p.Switch.warnings...)
	} else if err := p.rehearse(ctx, earlier); err != nil {
		return err
	}
	p.report.Drill = p.drill || (earlier != nil && earlier.Drill)
	p.report.noteRevivals(p.revivals)
	logs := p.logsSkipping()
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
	return backup.RestoreInPlace(ctx, p.fsys, p.dir, &p.state.Catalog, logs, stored, p.Switch != nil)
}

// logsSkipping returns the logs for step 5.
func (p *promotion) logsSkipping() []control.Log {
	if p.Switch != nil && p.SkipOffsets == 0 { // nothing is lost
		return p.state.Logs
	}
	skip := backup.Skip{Ends: map[batch.LogID]uint64{}, AsOf: p.state.CatalogAsOf, Least: p.SkipOffsets, Warn: p.report.warn}
	for _, s := range p.state.Shards {
		skip.Ends[s.Ref.Log] = max(skip.Ends[s.Ref.Log], s.NextOffset)
		if !s.AsOf.IsZero() && s.AsOf.Before(skip.AsOf) {
			skip.AsOf = s.AsOf
		}
	}
	return skip.Apply(p.state.Logs, time.Now())
}

// appendTrims records the primary's trims that a full standby has followed without having their entries.
// Those shards would otherwise list objects that no longer exist.
func (p *promotion) appendTrims() error {
	for _, s := range p.state.Shards {
		if s.TrimTo == 0 || s.Length == 0 || s.Damaged {
			continue
		}
		start := batch.LogStart{Sequence: min(s.ObjectsFrom, s.Length), Offset: min(s.TrimTo, s.NextOffset)}
		if err := p.appendTo(s.Ref, []batch.Batch{batch.BuildControl(start)}); err != nil {
			return err
		}
	}
	return nil
}

// newCAWarning is in the report of a promotion that has no CA to keep.
const newCAWarning = "Without --certs, the node creates a new CA: give clients control/identity/ca.pem from its data directory."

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

// addCerts gives the CA to a directory that was promoted without it. That is possible until its node first
// starts. A failure is only a warning, because the promotion itself has succeeded.
func (o *Options) addCerts(fsys vfs.FS, dir string, done *Report) {
	added, err := o.importCerts(fsys, dir, done)
	switch {
	case err != nil:
		done.warn("--certs had no effect: %v.", err)
	case added:
		done.Warnings = slices.DeleteFunc(done.Warnings, func(w string) bool { return w == newCAWarning })
		saved := *done
		saved.Repeated, saved.Changes = false, nil
		if err := saved.write(fsys, dir); err != nil {
			done.warn("%s still warns of a new CA: %v.", ReportName, err)
		}
		done.Changes = append(done.Changes, fmt.Sprintf("The node now has the CA of %s.", o.Certs))
	}
}

func (o *Options) importCerts(fsys vfs.FS, dir string, done *Report) (added bool, _ error) {
	authority, err := readAuthority(o.Certs, &control.CatalogExport{Cluster: done.Cluster})
	if err == nil && o.Switch != nil {
		err = o.Switch.checkAuthority(authority)
	}
	if err != nil {
		return false, err
	}
	return backup.AddAuthority(fsys, dir, authority)
}
