// SPDX-License-Identifier: Apache-2.0

package control

import (
	"time"

	"margay.dev/wire/code"
)

// maxClockSkew is how far a caller's clock may be ahead of a server's, if it sends the present time.
const maxClockSkew = time.Minute

// CheckPast refuses a time in the future as the position of a trim, a seek or a reset. Such a time is probably
// in the wrong zone, and it would delete or skip every record.
func CheckPast(position, now time.Time) error {
	if ahead := position.Sub(now); ahead > maxClockSkew {
		return code.New(code.BadRequest, "time %s is in the future by %v: check its zone, or use latest to cover all records",
			position.UTC().Format(time.RFC3339), ahead.Round(time.Second))
	}
	return nil
}
