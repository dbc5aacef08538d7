// SPDX-License-Identifier: Apache-2.0

package store

import (
	"time"

	"margay.dev/wire/control"
)

// kindStandby has a row for each standby that has reported.
const kindStandby = "standby"

// Standby is the latest stored report of a standby.
type Standby struct {
	control.StandbyReport
	ReportedAt time.Time `json:"reported_at"`
}
