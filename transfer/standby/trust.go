// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"encoding/json"
	"sync/atomic"

	"margay.dev/storage/vfs"
	"margay.dev/transfer/disk"
)

// savedTrust is the content of the file trustName. Both fields are PEM certificates.
type savedTrust struct {
	Given   string `json:"given"`   // the CAs of the standby's context
	Learned string `json:"learned"` // the CAs by which the primary has replaced them
}

// LearnedCA returns the CAs that have replaced those of a context while the standby in dir ran, or "". If the
// context's CAs have changed since, the result is "" too, so that an operator can always withdraw trust.
func LearnedCA(fsys vfs.FS, dir, given string) string {
	var saved savedTrust
	text, _ := disk.ReadFile(fsys, root{fsys, dir}.own(trustName)) // without it, the context's CAs apply
	if json.Unmarshal(text, &saved) != nil || saved.Given != given {
		return ""
	}
	return saved.Learned
}

// Trust passes the CAs of a rotation to a standby. They are saved in its directory, because the context's
// file may be read-only.
type Trust struct {
	Given   string // the context's CAs, in PEM
	unsaved atomic.Pointer[savedTrust]
}

// Learn records the CAs to trust from now on. It is safe for concurrent use, also before [Run].
func (t *Trust) Learn(pem []byte) { t.unsaved.Store(&savedTrust{Given: t.Given, Learned: string(pem)}) }

// save requires that the primary is known to be the directory's own. t may be nil.
func (t *Trust) save(r root) error {
	if t == nil || t.unsaved.Load() == nil {
		return nil
	}
	text, _ := json.Marshal(t.unsaved.Swap(nil)) // strings always encode
	return vfs.WriteFile(r.fsys, r.own(trustName), text)
}
