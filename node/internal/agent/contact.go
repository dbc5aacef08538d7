// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"margay.dev/wire/wait"
)

// contactSaveInterval is how often the time of the last contact is saved.
const contactSaveInterval = 5 * time.Second

// Outage returns the time since an instance last accepted a heartbeat, also from an earlier process
// of this broker. It returns zero while the broker is in contact.
func (a *Agent) Outage() time.Duration {
	if a.InContact() {
		return 0
	}
	last := a.earlierContact
	for _, in := range a.instances() {
		if sent := in.contact.Load().sent; sent.After(last) {
			last = sent
		}
	}
	return time.Since(last)
}

// loadContact reads the time of the previous process's last contact, which is the modification time
// of the saved catalog.
func (a *Agent) loadContact() {
	a.earlierContact = time.Now()
	if info, err := os.Stat(filepath.Join(a.cfg.Dir, FileName)); err == nil {
		a.earlierContact = a.earlierContact.Add(-max(a.cfg.Wall().Sub(info.ModTime()), 0))
	}
}

// saveContact records the time of the last contact in a saved catalog.
func (a *Agent) saveContact(path string) {
	_ = os.Chtimes(path, time.Time{}, a.cfg.Wall().Add(-a.Outage())) // the token grace is bounded without it
}

func (a *Agent) keepContactSaved(ctx context.Context) error {
	for {
		wait.Sleep(ctx, contactSaveInterval)
		if err := ctx.Err(); err != nil {
			return err
		}
		if a.InContact() {
			a.saveContact(filepath.Join(a.cfg.Dir, FileName))
		}
	}
}
