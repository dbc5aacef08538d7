// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"strings"
	"time"
	"unicode"
)

// repeatCauseAfter is how often a lasting cause of an outage is logged.
const repeatCauseAfter = time.Minute

// outage holds the causes that were logged recently. It is empty while the catalog is writable.
type outage struct {
	logged map[string]bool
	since  time.Time
}

// isNew reports whether err's cause has not been logged recently, and notes it. Errors that differ
// only in numbers, such as local ports, have the same cause.
func (o *outage) isNew(err error, now time.Time) bool {
	if o.logged == nil || now.Sub(o.since) >= repeatCauseAfter {
		o.logged, o.since = map[string]bool{}, now
	}
	cause := strings.Join(strings.FieldsFunc(err.Error(), unicode.IsDigit), "")
	known := o.logged[cause]
	o.logged[cause] = true
	return !known
}

// setFault records why the catalog cannot be written, or that it can. It logs each cause of an outage.
// Calls must not overlap.
func (in *instance) setFault(err error) {
	failing := in.outage.logged != nil
	if in.front.setFault(err); err == nil {
		in.outage = outage{}
	} else if in.outage.isNew(err, time.Now()) && failing {
		in.cfg.Logger.Error("the catalog is still not writable", "error", err)
	}
}
