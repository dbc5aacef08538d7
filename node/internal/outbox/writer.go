// SPDX-License-Identifier: Apache-2.0

package outbox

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
func (o *Outbox) runWriter(ctx context.Context) {
	var retry <-chan time.Time
	if !o.file.isOpen() {
		retry = time.After(writeRetry)
	}
	for {
		select {
		case <-o.wakeWriter:
		case <-retry:
		case <-ctx.Done():
			_ = o.writeChanges() // logged
			return
		}
		retry = nil
		if o.writeChanges() != nil {
			retry = time.After(writeRetry)
		}
	}
}

// writeChanges stores the changed entries. It flushes if one of them is new.
func (o *Outbox) writeChanges() error {
	records, fresh, failing := o.takeChanges()
	if len(records) == 0 && !failing {
		return nil
	}
	err := o.write(records, len(fresh) > 0)
	o.noteWrite(err)
	for _, e := range fresh {
		e.durable = err == nil
		close(e.written)
	}
	return err
}

// takeChanges also returns the entries that await their first flush, and whether the latest write failed.
func (o *Outbox) takeChanges() (records []record, fresh []*entry, failing bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, e := range o.changed {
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
	o.changed = nil
	if len(records) > 0 {
		o.writeStarted = time.Now()
	}
	return records, fresh, o.writeErr != nil
}

func (o *Outbox) write(records []record, flush bool) error {
	if !o.file.isOpen() {
		stored, err := o.file.open()
		if err != nil {
			return err
		}
		o.adopt(stored)
	}
	if appended, err := o.file.append(records, flush); appended {
		return err
	}
	return o.file.rewrite(o.snapshot())
}

func (o *Outbox) snapshot() []control.AuditEntry {
	o.mu.Lock()
	defer o.mu.Unlock()
	entries := make([]control.AuditEntry, len(o.waiting))
	for i, e := range o.waiting {
		entries[i] = e.stored
	}
	return entries
}

// noteWrite records the result of a write, and logs when writes begin or cease to fail.
func (o *Outbox) noteWrite(err error) {
	o.mu.Lock()
	failed := o.writeErr != nil
	o.writeErr, o.writeStarted = err, time.Time{}
	o.mu.Unlock()
	switch {
	case err != nil && !failed:
		o.cfg.Logger.Warn("cannot write the audit outbox; commands still run, and their entries wait in memory", "error", err)
	case err == nil && failed:
		o.cfg.Logger.Info("the audit outbox is writable again")
	}
}
