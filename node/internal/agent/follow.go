// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"errors"

	"margay.dev/internal/brokerapi"
)

// poll waits for one change from an instance and applies it.
func (a *Agent) poll(ctx context.Context, in *instance) error {
	head := a.catalog.position()
	var changes brokerapi.Changes
	// A saved Access is no base for differences: the release that saved it may have dropped fields of its quotas.
	request := brokerapi.ChangesRequest{AccessDiffs: a.accessReceived.Load()}
	if err := a.call(ctx, in, brokerapi.ChangesPath, head, request, &changes); err != nil {
		return err
	}
	a.catalog.apply(head, changes)
	if changes.Change != nil && changes.Change.Access != nil {
		a.accessReceived.Store(true)
	}
	return nil
}

// resolve does what a refusal asks for. It returns other errors unchanged.
func (a *Agent) resolve(ctx context.Context, in *instance, err error) error {
	switch {
	case errors.Is(err, errDiverged):
		a.log.Warn("the control plane's catalog is older than this broker's; sending it the missing state", "url", in.url)
		err = a.recover(ctx, in)
	case errors.Is(err, errUnregistered):
		err = a.register(ctx, in)
	default:
		return err
	}
	a.wakeHeartbeats()
	return err
}

func (a *Agent) register(ctx context.Context, in *instance) error {
	r := brokerapi.Registration{Node: a.cfg.Node, Formats: a.cfg.Formats, NewDirectory: a.cfg.NewDirectory}
	for range 2 {
		var out brokerapi.Registered
		err := a.call(ctx, in, brokerapi.RegisterPath, a.catalog.position(), r, &out)
		if err != nil || out.StartID == a.cfg.Node.Incarnation.StartID {
			return err
		}
		r.Replaces = out.StartID
	}
	return errors.New("another process is registering under this broker's name")
}

// recover sends the broker's catalog to a control plane that has lost it.
func (a *Agent) recover(ctx context.Context, in *instance) error {
	r := brokerapi.Recovery{Formats: a.cfg.Formats}
	var head brokerapi.Head
	head, r.Snapshot = a.catalog.snapshot()
	var changes brokerapi.Changes
	if err := a.call(ctx, in, brokerapi.RecoverPath, head, r, &changes); err != nil {
		return err
	}
	a.catalog.apply(head, changes)
	return nil
}
