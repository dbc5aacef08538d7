// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"margay.dev/wire/control"
	"margay.dev/wire/control/brokerapi"
)

// earlierAnnouncements returns the broker's range in the terms of instances without format versions.
func (a *Agent) earlierAnnouncements() (elects, grows bool) {
	return a.cfg.Formats.Max >= control.FormatElections, a.cfg.Formats.Max >= control.FormatTransactions
}

// reportFormats adds to a heartbeat what the control plane needs to raise the format version.
func (a *Agent) reportFormats(r *brokerapi.Report) {
	r.Formats = a.cfg.Formats
	r.Elects, r.Grows = a.earlierAnnouncements()
	if a.cfg.RecordedFormat != nil {
		r.RecordedFormat = a.cfg.RecordedFormat()
	}
	// An instance that is down keeps its last range, so that restarting it does not release its hold.
	for _, in := range a.instances() {
		last := in.contact.Load()
		r.Instances = append(r.Instances, brokerapi.Instance{URL: in.url, Responded: !last.sent.IsZero(), Formats: last.formats})
	}
}
