// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// This file keeps a broker out of a cluster that still runs a format version below [control.FormatMinimum].
// The broker asks the control plane before it opens its data directory, so a refusal leaves no trace.

// CheckCluster returns an error that wraps [control.ErrEarlierFormat] if an instance runs an earlier format
// version. It writes nothing, here or in the catalog, and needs no [Config.Node].
//
// If the saved catalog has a version that this release runs, it returns at once. Otherwise it waits until an
// instance serves the catalog, or ctx ends. With [Config.HostsInstance] it asks only once, because the others
// may need this node for their majority.
func CheckCluster(ctx context.Context, cfg Config) error {
	saved, _, unreadable := readSaved(filepath.Join(cfg.Dir, FileName))
	if unreadable == nil && saved.Snapshot.Format >= control.FormatMinimum {
		return nil
	}
	cfg.Node.Incarnation = brokerapi.Incarnation{StartID: "format-check"} // every request needs one
	a, err := newAgent(cfg)
	if err != nil {
		return err
	}
	defer a.http.CloseIdleConnections()
	if cfg.HostsInstance {
		return a.checkMembers(ctx, unreadable == nil)
	}
	backoff := wait.Backoff{First: minBackoff, Max: maxBackoff}
	for ctx.Err() == nil {
		served, errs := a.askForFormat(ctx)
		if refusal := findError(errs, control.ErrEarlierFormat); refusal != nil {
			return refusal
		}
		if served || allRejected(errs) { // [Start] reports a rejection
			return nil
		}
		pause := backoff.Next()
		if pause == minBackoff { // warn once
			a.log.Warn("the control plane is unavailable; waiting for it to confirm the format version", "error", errors.Join(errs...))
		}
		wait.Sleep(ctx, pause)
	}
	return ctx.Err()
}

// checkMembers is [CheckCluster] for a joined node. outdated means that its saved catalog has an earlier version.
func (a *Agent) checkMembers(ctx context.Context, outdated bool) error {
	served, errs := a.askForFormat(ctx)
	if refusal := findError(errs, control.ErrEarlierFormat); refusal != nil {
		return refusal
	}
	// Such a member lacks only a majority. With this node's vote it would run the version that both have stored.
	for _, in := range a.instances() {
		if outdated && !served && in.wontMigrate.Load() {
			return control.EarlierFormatError("the node at " + in.url + " runs an earlier release")
		}
	}
	return ctx.Err()
}

// askForFormat reads the catalog of every instance. It reports whether one has served a version that this
// release runs, and returns the error of each. All share one catalog, so the first version ends the requests.
func (a *Agent) askForFormat(ctx context.Context) (served bool, errs []error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	errs = make([]error, len(a.instances()))
	var requests sync.WaitGroup
	for i, in := range a.instances() {
		requests.Go(func() {
			errs[i] = a.checkInstance(ctx, in)
			if errs[i] == nil || errors.Is(errs[i], control.ErrEarlierFormat) {
				cancel()
			}
		})
	}
	requests.Wait()
	return slices.Contains(errs, nil), errs
}

// checkInstance sends an empty recovery. That is the only request with which every release lets a broker read
// the catalog before it has registered.
func (a *Agent) checkInstance(ctx context.Context, in *instance) error {
	var read struct {
		Change struct{ Format control.Format } `json:"change"`
	}
	if err := a.call(ctx, in, brokerapi.RecoverPath, brokerapi.Head{}, brokerapi.Recovery{Formats: a.cfg.Formats}, &read); err != nil {
		return err
	}
	switch version := read.Change.Format; {
	case version >= control.FormatMinimum:
		return nil
	case version == 0: // the instance announces none
		return control.EarlierFormatError(fmt.Sprintf("the control plane at %s serves a version below 4", in.url))
	default:
		return control.EarlierFormatError(fmt.Sprintf("the control plane at %s serves version %d", in.url, version))
	}
}

func findError(errs []error, target error) error {
	for _, err := range errs {
		if errors.Is(err, target) {
			return err
		}
	}
	return nil
}

func allRejected(errs []error) bool {
	return !slices.ContainsFunc(errs, func(err error) bool { return !errors.Is(err, ErrRejected) })
}
