// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"net/http"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const sentHeader = control.SentHeader

// checkAge is like [control.CheckAge], with the status for an expired request. A request's life plus
// [requestTimeout] must stay below the minute for which a busy shard remembers a command.
func checkAge(h http.Header, now time.Time) error {
	switch err := control.CheckAge(h, now); {
	case err == nil:
		return nil
	case err.Code == code.Timeout:
		return withStatus(http.StatusRequestTimeout, err)
	default:
		return err
	}
}
