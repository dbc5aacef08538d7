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
	// maxDrainWait is how long a drain waits for sends that fail.
	maxDrainWait = 30 * time.Second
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
			o.noteFailedSend()
			reachable = false
			pause = wait.Double(pause, sendPause, maxSendRetry)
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
	for found := true; found; { // no entry is added any more
		var err error
		if found, err = o.sendBatch(context.WithoutCancel(ctx), lastSendTimeout); err != nil {
			o.cfg.Logger.Info("audit entries wait in the outbox for the next start", "error", err)
			return
		}
	}
}

// Awaited returns the number of entries that a drain of the broker must wait for.
func (o *Outbox) Awaited() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.failingSince.IsZero() && time.Since(o.failingSince) > maxDrainWait {
		return 0
	}
	return len(o.waiting)
}

func (o *Outbox) noteFailedSend() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.failingSince.IsZero() {
		o.failingSince = time.Now()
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
	o.failingSince = time.Time{}
	for _, e := range batch {
		o.release(e)
	}
	o.waiting = slices.DeleteFunc(o.waiting, func(e *entry) bool { return e.state == sent })
	if o.overflow != nil {
		o.seal(o.overflow)
	}
}

// release frees an entry's space and removes it from the file. The caller removes it from [Outbox.waiting].
func (o *Outbox) release(e *entry) {
	e.state = sent
	o.resize(e, 0)
	o.noteChange(e)
}
