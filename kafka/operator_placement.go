// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// maxPlacing bounds the shards that work on one request about a log's keys at the same time.
const maxPlacing = 32

// KeyPlacement searches the log with the given full name for misplaced keys. The token must grant manage
// on it. While a shard is still reading its records, the error is code.Opening.
func (o *Operator) KeyPlacement(ctx context.Context, log string) (control.KeyPlacement, error) {
	return o.place(ctx, log, wire.PlaceInspect)
}

// SetKeyPlacement sets a log to [control.KeysHome] or [control.KeysScattered]; see
// [control.Client.SetKeyPlacement].
func (o *Operator) SetKeyPlacement(ctx context.Context, log, keys string) (control.KeyPlacement, error) {
	if keys != control.KeysHome && keys != control.KeysScattered {
		return control.KeyPlacement{}, code.New(code.BadRequest, "key placement %.40q: want home or scattered", keys)
	}
	found, err := o.KeyPlacement(ctx, log)
	if err != nil {
		return found, err
	}
	// Each step must end in all shards before the next begins. The second inspection sees what Kafka
	// producers have stored up to the review, and the review makes them declare anything later.
	steps := []wire.PlaceOp{wire.PlaceReview, wire.PlaceInspect, wire.PlaceUndo}
	switch {
	case keys == control.KeysScattered:
		steps = []wire.PlaceOp{wire.PlaceScatter}
	case found.Keys == control.KeysHome:
		steps = []wire.PlaceOp{wire.PlaceConfirm}
	}
	for _, op := range steps {
		if keys == control.KeysHome && found.ByKafka {
			return found, errByKafka(log)
		}
		after, err := o.place(ctx, log, op)
		if err != nil {
			return found, err
		}
		found.Keys = after.Keys
		found.ByKafka = found.ByKafka || after.ByKafka
	}
	if found.Keys != keys {
		return found, code.New(code.Conflict, "%s was scattered again during the change", log)
	}
	return found, nil
}

func errByKafka(log string) error {
	return code.New(code.Conflict, "a Kafka producer has placed keys of %s outside their home shards, so reads must ask every shard: "+
		"to get conditions back, copy the records to a new log whose producers all use its hash", log)
}

// place applies one operation to all shards of a log, and combines their responses.
func (o *Operator) place(ctx context.Context, log string, op wire.PlaceOp) (control.KeyPlacement, error) {
	all := control.KeyPlacement{Keys: control.KeysHome}
	info, err := o.brokers.Lookup(ctx, log)
	if err != nil {
		return all, err
	}
	responses := make([]wire.Placed, len(info.Shards))
	failures := make([]error, len(info.Shards))
	var running errgroup.Group
	running.SetLimit(maxPlacing)
	for i := range responses {
		running.Go(func() error {
			failures[i] = o.brokers.Call(ctx, log, uint32(i), &wire.Place{Log: info.Log, Shard: uint32(i), Op: op}, &responses[i])
			return nil
		})
	}
	_ = running.Wait() // the errors are in failures
	if err := firstFailure(failures); err != nil {
		return all, err
	}
	for _, r := range responses {
		if r.Scattered {
			all.Keys = control.KeysScattered
		}
		all.ByKafka = all.ByKafka || r.ByKafka
		all.Unexplained += r.Unexplained
	}
	return all, nil
}

// firstFailure prefers any error to that of a search that only needs more time.
func firstFailure(failures []error) error {
	failures = slices.DeleteFunc(failures, func(err error) bool { return err == nil })
	if len(failures) == 0 {
		return nil
	}
	return failures[max(slices.IndexFunc(failures, func(err error) bool { return !errors.Is(err, code.Opening) }), 0)]
}
