// SPDX-License-Identifier: Apache-2.0

package admin

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// logs manages the logs of one preset and resolves short names.
type logs struct {
	client *Client
	preset string
	control.Logs
}

func (c *Client) logs(preset string) logs { return logs{c, preset, c.http.Logs(preset)} }

func (s logs) ensure(ctx context.Context, spec control.LogSpec) (*control.LogDocument, error) {
	return retrying(ctx, func() (*control.LogDocument, error) { return s.ensureOnce(ctx, spec) })
}

func (s logs) set(ctx context.Context, spec control.LogSpec) (*control.LogDocument, error) {
	t, n, _, err := s.client.place(spec.Name)
	if err != nil {
		return nil, err
	}
	spec.Name = path.Base(spec.Name) // the control plane resolves a Kafka topic's real name
	return retrying(ctx, func() (*control.LogDocument, error) { return pointer(s.Set(ctx, t, n, spec)) })
}

// retrying repeats an idempotent request after transient failures, until ctx ends. An attempt whose outcome
// is unknown may still arrive, so the class of any later error is unknown too.
func retrying(ctx context.Context, request func() (*control.LogDocument, error)) (*control.LogDocument, error) {
	retry := backoff.Backoff{
		Rand: backoff.NewRand(rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))), Base: 50 * time.Millisecond, Cap: 2 * time.Second,
	}
	inDoubt := false
	for {
		d, err := request()
		if err == nil {
			return d, nil
		}
		e := *code.From(err)
		transient := e.Class != code.ClassFatal && e.Code != code.ReadOnly
		if transient && ctx.Err() == nil && wait.Sleep(ctx, max(retry.Next(), e.RetryAfter)) {
			inDoubt = inDoubt || e.Class == code.ClassUnknown
			continue
		}
		if inDoubt {
			return d, e.WithClass(code.ClassUnknown)
		}
		return d, err
	}
}

func (s logs) ensureOnce(ctx context.Context, spec control.LogSpec) (*control.LogDocument, error) {
	d, err := s.create(ctx, spec)
	if err == nil {
		return d, s.differ(&spec, d)
	}
	if !errors.Is(err, code.AlreadyExists) && !errors.Is(err, code.Conflict) {
		return nil, err
	}
	d, getErr := s.get(ctx, spec.Name)
	if getErr != nil {
		return nil, err // a log of another preset has the name, so the create error is more useful
	}
	return d, s.differ(&spec, d)
}

func (s logs) create(ctx context.Context, spec control.LogSpec) (*control.LogDocument, error) {
	t, n, base, err := s.client.place(spec.Name)
	if err != nil {
		return nil, err
	}
	if err := control.CheckNewName(spec.Name, spec.KafkaName); err != nil {
		return nil, code.New(code.BadRequest, "%w", err)
	}
	spec.Name = base
	return pointer(s.Create(ctx, t, n, spec))
}

func (s logs) get(ctx context.Context, name string) (*control.LogDocument, error) {
	t, n, base, err := s.client.place(name)
	if err != nil {
		return nil, err
	}
	return pointer(s.Get(ctx, t, n, base))
}

func (s logs) each(ctx context.Context, yield func(control.LogDocument, error) bool) {
	t, n, _, err := s.client.place("x")
	if err != nil {
		yield(control.LogDocument{}, err)
		return
	}
	for cursor := ""; ; {
		page, err := s.List(ctx, t, n, cursor, 0)
		if err != nil {
			yield(control.LogDocument{}, err)
			return
		}
		for i := range page.Items {
			if !yield(page.Items[i], nil) {
				return
			}
		}
		if cursor = page.Next; cursor == "" {
			return
		}
	}
}

func (s logs) update(ctx context.Context, name string, version uint64, patch control.LogPatch) (*control.LogDocument, error) {
	t, n, base, err := s.client.place(name)
	if err != nil {
		return nil, err
	}
	return pointer(s.Update(ctx, t, n, base, version, patch))
}

func (s logs) remove(ctx context.Context, name string, version uint64) error {
	t, n, base, err := s.client.place(name)
	if err != nil {
		return err
	}
	return s.Delete(ctx, t, n, base, version)
}

func pointer(d control.LogDocument, err error) (*control.LogDocument, error) {
	if err != nil {
		return nil, err
	}
	return &d, nil
}

// differ returns an error that lists the settings of spec that the log does not have.
func (s logs) differ(spec *control.LogSpec, have *control.LogDocument) error {
	var diffs []string
	for _, d := range spec.Differences(s.preset, have) {
		diffs = append(diffs, fmt.Sprintf("%s is %s, asked %s", d.Name, d.Have, d.Want))
	}
	if len(diffs) == 0 {
		return nil
	}
	return code.New(code.Conflict, "%s %s exists with other settings: %s", s.preset, spec.Name, strings.Join(diffs, ", "))
}

// compactPatience is how long [Client.Compact] waits for an obstacle to pass.
const compactPatience = 30 * time.Second

// Compaction is the outcome of [Client.Compact], and counts what stays in the log.
type Compaction = control.Compaction

// Compact erases the deleted data of a cache or a queue from all brokers' disks: values that were replaced, deleted
// or expired, and messages that every group has settled. It requires the manage grant. A standby follows after its
// lag, and backups keep the data.
//
// A nil error means that the data is gone. If a compaction lag or a transaction keeps some of it, the error is
// code.Conflict. If a broker has been down or behind for 30 s, it is code.Unavailable, and names the broker. On a
// full disk it is code.StorageFull. No error loses a record, and Compact is safe to repeat.
func (c *Client) Compact(ctx context.Context, name string) (Compaction, error) {
	tenant, namespace, base, err := c.place(name)
	if err != nil {
		return Compaction{}, err
	}
	return c.http.CompactAndWait(ctx, tenant, namespace, base, compactPatience)
}
