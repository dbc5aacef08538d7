// SPDX-License-Identifier: Apache-2.0

package logstore

import (
	"errors"
	"strings"
	"time"

	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/storage"
	"margay.dev/wire/batch"
	"margay.dev/wire/wait"
)

// FaultText returns an error's text without the data directory's path, for clients.
func FaultText(dir *storage.Dir, err error) string {
	return strings.ReplaceAll(err.Error(), dir.Path(), "DATA")
}

// FaultText is the package's [FaultText] for the store's directory.
func (st *Store) FaultText(err error) string { return FaultText(st.Dir, err) }

// IsDamage reports whether opening the log again cannot help.
func IsDamage(err error) bool {
	var corrupt *storage.CorruptError
	return errors.As(err, &corrupt) || errors.Is(err, storage.ErrForeign) || IsNewer(err)
}

// IsNewer reports whether a later release wrote the log.
func IsNewer(err error) bool {
	return errors.Is(err, storage.ErrNewerFormat) || errors.Is(err, batch.ErrUnknownEntry)
}

// IsDiskFault reports whether a write failed for a reason that nothing else handles. A poisoned log
// is reopened, and space and descriptors return by themselves.
func IsDiskFault(err error) bool {
	return !errors.Is(err, storage.ErrPoisoned) && !errors.Is(err, diskspace.ErrNoDescriptor) && !errors.Is(err, storage.ErrFull)
}

// firstBackoff is the first delay of a [Retry]. Each further failure doubles it.
const firstBackoff = 500 * time.Millisecond

// Retry schedules the next attempt to open or change a log. The zero value is due at once.
type Retry struct {
	Err     error     // cause of the latest failure
	At      time.Time // earliest time of the next attempt
	backoff time.Duration
}

// Later records a failure, and schedules the next attempt at most limit from now.
func (r *Retry) Later(now time.Time, limit time.Duration, why error) {
	r.backoff = wait.Double(r.backoff, firstBackoff, limit)
	r.At = now.Add(r.backoff)
	r.Err = why
}
