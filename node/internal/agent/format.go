// SPDX-License-Identifier: Apache-2.0

package agent

import (
	"cmp"
	"time"

	"margay.dev/internal/brokerapi"
)

// reportFormats adds to a heartbeat what the control plane needs to raise the format version.
func (a *Agent) reportFormats(r *brokerapi.Report) {
	r.Formats = a.cfg.Formats
	if a.cfg.RecordedFormat != nil {
		r.RecordedFormat = a.cfg.RecordedFormat()
	}
	// An instance that is down keeps its last range, so that restarting it does not release its hold.
	for _, in := range a.instances() {
		last := in.contact.Load()
		r.Instances = append(r.Instances, brokerapi.Instance{
			URL: in.url, Responded: !last.sent.IsZero(), Formats: last.formats,
			Silence: new(time.Since(cmp.Or(last.sent, in.added))),
		})
	}
}
