// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"margay.dev/wire/control"
)

// maxInstanceSilence is the time without an accepted heartbeat after which an instance is down. It
// outlasts a restart.
const maxInstanceSilence = 10 * time.Second

// instanceStatuses describes the control plane instances that the brokers report to, in order of URL.
// Instances have no rows in the catalog, so only the brokers know them.
func instanceStatuses(live fleet, now time.Time) []control.StatusInstance {
	lastContact := map[string]time.Time{} // has every URL; zero if no running broker has heard from it
	missed := map[string]bool{}           // some broker has waited for maxInstanceSilence
	for _, r := range live {
		for _, in := range r.Instances {
			last := lastContact[in.URL]
			if in.Silence != nil {
				silentSince := r.received.Add(-*in.Silence)
				// A broker that has just started has a short silence, but no contact.
				if in.Responded && silentSince.After(last) {
					last = silentSince
				}
				missed[in.URL] = missed[in.URL] || *in.Silence >= maxInstanceSilence
			}
			lastContact[in.URL] = last
		}
	}
	var all []control.StatusInstance
	for _, url := range slices.Sorted(maps.Keys(lastContact)) {
		in := control.StatusInstance{URL: url, State: control.InstanceUnknown, LastSeen: lastContact[url].UTC()}
		switch {
		case now.Sub(lastContact[url]) < maxInstanceSilence:
			in.State = control.InstanceUp
		case missed[url]:
			in.State = control.InstanceDown
		case !lastContact[url].IsZero(): // the silence has passed the limit since the latest reports
			in.State = control.InstanceUp
		}
		all = append(all, in)
	}
	return all
}

// instanceWarnings returns a warning for each instance that is down. A failed check would change the exit
// code of `margay status`, although the other instances serve everything.
func instanceWarnings(all []control.StatusInstance) (warnings []control.StatusWarning) {
	for _, in := range all {
		if in.State != control.InstanceDown {
			continue
		}
		reason := fmt.Sprintf("no broker has heard from the control plane instance at %s for at least %v: "+
			"start it, or remove it from the brokers' --controlplane", in.URL, maxInstanceSilence)
		warnings = append(warnings, control.StatusWarning{Name: control.WarningInstanceDown, Reason: reason})
	}
	return warnings
}
