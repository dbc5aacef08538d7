// SPDX-License-Identifier: Apache-2.0

package control

import (
	"net/http"
	"strconv"
	"time"

	"margay.dev/wire/code"
)

// SentHeader dates a request, in Unix milliseconds by the server's clock. A proxy can deliver a request long
// after its caller has moved on, when nothing remembers the retry, so servers refuse an old one.
const SentHeader = "Margay-Sent"

// requestLife is how far a request's date may be from the server's time.
const requestLife = 30 * time.Second

// CheckAge refuses a request whose [SentHeader] is too old, with [code.Timeout] of class refused. It also
// refuses one from the future, which could otherwise arrive that much later. The server responds to that
// error with status 408 and a [TimeHeader]. A request without a date does not expire.
func CheckAge(h http.Header, now time.Time) *code.Error {
	values := h[SentHeader]
	if len(values) == 0 {
		return nil
	}
	sent, err := strconv.ParseInt(values[0], 10, 64)
	if err != nil || len(values) > 1 {
		return code.New(code.BadRequest, "%s %.40q: want one time, in whole Unix milliseconds", SentHeader, values[0])
	}
	if age := now.Sub(time.UnixMilli(sent)).Abs(); age > requestLife {
		return code.New(code.Timeout, "the request has expired: %s differs from the server's time by %v; send it again, dated by %s",
			SentHeader, age.Round(time.Second), TimeHeader).WithClass(code.ClassRefused)
	}
	return nil
}

// serverTime estimates the server's time in Unix milliseconds.
func (c *Client) serverTime() int64 { return time.Now().UnixMilli() + c.clockOffset.Load() }

// learnTime corrects [Client.serverTime] if a server has refused a request's date, and reports whether it has.
func (c *Client) learnTime(res *http.Response) bool {
	now, err := strconv.ParseInt(res.Header.Get(TimeHeader), 10, 64)
	if err != nil || res.StatusCode != http.StatusRequestTimeout {
		return false
	}
	c.clockOffset.Store(now - time.Now().UnixMilli())
	return true
}
