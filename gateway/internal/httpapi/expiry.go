// SPDX-License-Identifier: Apache-2.0

package httpapi

import (
	"net/http"
	"strconv"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// A proxy can deliver a request long after its caller has moved on, when no shard remembers the retry. A
// client therefore dates each request. It counts from the time in the last response, so its own clock
// does not matter.
const (
	sentHeader = "Margay-Sent"
	// requestLife plus [requestTimeout] must stay below the minute for which a busy shard remembers a command.
	requestLife = 30 * time.Second
)

// checkAge refuses a request that is too old. It also refuses one from the future, which could otherwise
// arrive that much later.
func checkAge(h http.Header, now time.Time) error {
	values := h[sentHeader]
	if len(values) == 0 {
		return nil
	}
	sent, err := strconv.ParseInt(values[0], 10, 64)
	if err != nil || len(values) > 1 {
		return badRequest("%s %.40q: want one time, in whole Unix milliseconds", sentHeader, values[0])
	}
	if age := now.Sub(time.UnixMilli(sent)).Abs(); age > requestLife {
		expired := code.New(code.Timeout, "the request has expired: %s differs from the gateway's time by %v; send it again, dated by %s",
			sentHeader, age.Round(time.Second), control.TimeHeader)
		return withStatus(http.StatusRequestTimeout, expired.WithClass(code.ClassRefused))
	}
	return nil
}
