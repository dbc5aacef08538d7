// SPDX-License-Identifier: Apache-2.0

package outbox

import (
	"context"
	"slices"
	"time"

	"margay.dev/internal/audit"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// sendPause follows each request, so that a busy broker costs the catalog few commits.
	sendPause = 250 * time.Millisecond
	// The pause after a failure doubles from sendPause to maxSendRetry.
	maxSendRetry = 4 * time.Second
	sendTimeout  = 30 * time.Second
	// lastSendTimeout bounds the attempt at a shutdown. A broker that is being removed has no later one.
	lastSendTimeout = 500 * time.Millisecond
)

// runSender forwards sealed entries until ctx ends, and reports whether its latest attempt succeeded.
func (o *Outbox) runSender(ctx context.Context) (reachable bool) {
	reachable = true
	for pause := sendPause; ; {
		found, err := o.sendBatch(ctx, sendTimeout)
		switch {
		case ctx.Err() != nil:
			return reachable
		case err != nil:
			if reachable {
				o.cfg.Logger.Warn("cannot forward audit entries; they wait in the outbox", "error", err)
			}
			reachable, pause = false, min(2*pause, maxSendRetry)
		case found:
			reachable, pause = true, sendPause
		default:
			select {
			case <-o.wakeSender:
			case <-ctx.Done():
			}
			continue
		}
		wait.Sleep(ctx, pause)
	}
}

func (o *Outbox) sendLast(ctx context.Context) {
	if _, err := o.sendBatch(context.WithoutCancel(ctx), lastSendTimeout); err != nil {
		o.cfg.Logger.Info("audit entries wait in the outbox for the next start", "error", err)
	}
}

// sendBatch forwards the oldest sealed entries, and reports whether there were any.
func (o *Outbox) sendBatch(ctx context.Context, timeout time.Duration) (found bool, _ error) {
	batch := o.sealedEntries()
	if len(batch) == 0 || ctx.Err() != nil {
		return false, nil
	}
	entries := make([]control.AuditEntry, len(batch))
	for i, e := range batch {
		entries[i] = e.stored // it is sealed, so it needs no lock
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := o.cfg.Send(ctx, entries); err != nil {
		return true, err
	}
	o.remove(batch)
	return true, nil
}

func (o *Outbox) sealedEntries() (batch []*entry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, e := range o.waiting {
		if e.state == sealed && len(batch) < audit.MaxBatch {
			batch = append(batch, e)
		}
	}
	return batch
}

// remove frees the space of entries that the control plane has committed.
func (o *Outbox) remove(batch []*entry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, e := range batch {
		e.state = sent
		o.resize(e, 0)
		o.noteChange(e)
	}
	o.waiting = slices.DeleteFunc(o.waiting, func(e *entry) bool { return e.state == sent })
	if o.overflow != nil {
		o.seal(o.overflow)
	}
}
