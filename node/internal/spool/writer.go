// SPDX-License-Identifier: Apache-2.0

package spool

import (
	"context"
	"errors"
	"time"

	"margay.dev/wire/control"
)

// writeRetry is the pause after a failed write, unless a command arrives.
const writeRetry = 5 * time.Second

var errSlowDisk = errors.New("the disk does not respond")

// runWriter is the only user of the file. Commands that arrive during a flush share the next one.
func (sp *Spool) runWriter(ctx context.Context) {
	var retry <-chan time.Time
	if !sp.file.isOpen() {
		retry = time.After(writeRetry)
	}
	for {
		select {
		case <-sp.wakeWriter:
		case <-retry:
		case <-ctx.Done():
			_ = sp.writeChanges() // logged
			return
		}
		retry = nil
		if sp.writeChanges() != nil {
			retry = time.After(writeRetry)
		}
	}
}

// writeChanges stores the changed entries. It flushes if one of them is new.
func (sp *Spool) writeChanges() error {
	records, fresh, failing := sp.takeChanges()
	if len(records) == 0 && !failing {
		return nil
	}
	err := sp.write(records, len(fresh) > 0)
	sp.noteWrite(err)
	for _, e := range fresh {
		e.durable = err == nil
		close(e.written)
	}
	return err
}

// takeChanges also returns the entries that await their first flush, and whether the latest write failed.
func (sp *Spool) takeChanges() (records []record, fresh []*entry, failing bool) {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	for _, e := range sp.changed {
		e.changed = false
		if e.awaitsFlush() {
			fresh = append(fresh, e)
		}
		if e.state == sent {
			records = append(records, record{Sent: e.stored.Key})
		} else {
			records = append(records, record{Entry: new(e.stored)})
		}
	}
	sp.changed = nil
	if len(records) > 0 {
		sp.writeStarted = time.Now()
	}
	return records, fresh, sp.writeErr != nil
}

func (sp *Spool) write(records []record, flush bool) error {
	if !sp.file.isOpen() {
		stored, err := sp.file.open()
		if err != nil {
			return err
		}
		sp.adopt(stored)
	}
	if appended, err := sp.file.append(records, flush); appended {
		return err
	}
	return sp.file.rewrite(sp.snapshot())
}

func (sp *Spool) snapshot() []control.AuditEntry {
	sp.mu.Lock()
	defer sp.mu.Unlock()
	entries := make([]control.AuditEntry, len(sp.waiting))
	for i, e := range sp.waiting {
		entries[i] = e.stored
	}
	return entries
}

// noteWrite records the result of a write, and logs when writes begin or cease to fail.
func (sp *Spool) noteWrite(err error) {
	sp.mu.Lock()
	failed := sp.writeErr != nil
	sp.writeErr, sp.writeStarted = err, time.Time{}
	sp.mu.Unlock()
	switch {
	case err != nil && !failed:
		sp.cfg.Logger.Warn("cannot write the audit spool; commands still run, and their entries wait in memory", "error", err)
	case err == nil && failed:
		sp.cfg.Logger.Info("the audit spool is writable again")
	}
}
