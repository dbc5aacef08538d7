// SPDX-License-Identifier: Apache-2.0

package dataplane

import (
	"margay.dev/broker"
	"margay.dev/controlplane/manifest"
)

// ScheduleRules implements [api.DataPlane].
func (*Dialer) ScheduleRules() manifest.ScheduleRules { return new(broker.ScheduleRules) }
