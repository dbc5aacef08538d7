// SPDX-License-Identifier: Apache-2.0

package spool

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
func (sp *Spool) runSender(ctx context.Context) (reachable bool) {
	reachable = true
	for pause := sendPause; ; {
		found, err := sp.sendBatch(ctx, sendTimeout)
		switch {
		case ctx.Err() != nil:
			return reachable
		case err != nil:
			if reachable {
				sp.cfg.Logger.Warn("cannot forward audit entries; they wait in the spool", "error", err)
			}
			sp.noteFailedSend()
			reachable = false
			pause = wait.Double(pause, sendPause, maxSendRetry)
		case found:
			reachable, pause = true, sendPause
		default:
			select {
			case <-sp.wakeSender:
			case <-ctx.Done():
			}
			continue
		}
		wait.Sleep(ctx, pause)
	}
}

func (sp *Spool) sendLast(ctx context.Context) {
	for found := true; found; { // no entry is added any more
		var err error
		if found, err = sp.sendBatch(context.WithoutCancel(ctx), lastSendTimeout); err != nil {
			sp.cfg.Logger.Info("audit entries wait in the spool for the next start", "error", err)
			return
		}
	}
}

// Awaited returns the number of entries that a drain of the broker must wait for.
func (sp *Spool) Awaited() int {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	if !sp.failingSince.IsZero() && time.Since(sp.failingSince) > maxDrainWait {
		return 0
	}
	return len(sp.waiting)
}

func (sp *Spool) noteFailedSend() {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	if sp.failingSince.IsZero() {
		sp.failingSince = time.Now()
	}
}

// sendBatch forwards the oldest sealed entries, and reports whether there were any.
func (sp *Spool) sendBatch(ctx context.Context, timeout time.Duration) (found bool, _ error) {
	batch := sp.sealedEntries()
	if len(batch) == 0 || ctx.Err() != nil {
		return false, nil
	}
	entries := make([]control.AuditEntry, len(batch))
	for i, e := range batch {
		entries[i] = e.stored // it is sealed, so it needs no lock
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := sp.cfg.Send(ctx, entries); err != nil {
		return true, err
	}
	sp.remove(batch)
	return true, nil
}

func (sp *Spool) sealedEntries() (batch []*entry) {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	for _, e := range sp.waiting {
		if e.state == sealed && len(batch) < audit.MaxBatch {
			batch = append(batch, e)
		}
	}
	return batch
}

// remove frees the space of entries that the control plane has committed.
func (sp *Spool) remove(batch []*entry) {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	sp.failingSince = time.Time{}
	for _, e := range batch {
		sp.release(e)
	}
	sp.waiting = slices.DeleteFunc(sp.waiting, func(e *entry) bool { return e.state == sent })
	if sp.overflow != nil {
		sp.seal(sp.overflow)
	}
}

// release frees an entry's space and removes it from the file. The caller removes it from [Spool.waiting].
func (sp *Spool) release(e *entry) {
	e.state = sent
	sp.resize(e, 0)
	sp.noteChange(e)
}
