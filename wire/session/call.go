// SPDX-License-Identifier: Apache-2.0

package session

import (
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Call sends a request and parses the next frame into response. If that frame is an error, Call
// returns it. Nothing else may use the lane meanwhile. To interrupt Call, close the connection.
func (l *Lane) Call(request, response wire.Frame) error {
	if err := l.SendFrame(1, request); err != nil {
		return err
	}
	h, err := l.ReadSupported()
	if err != nil {
		return err
	}
	body, err := l.AppendBody(nil)
	var refusal wire.Error
	switch {
	case err != nil:
		return err
	case h.Type == response.Type():
		return wire.ParseFrame(h, response, body)
	case h.Type == wire.TypeError && refusal.Parse(body) == nil:
		return refusal.Err()
	}
	return code.New(code.Protocol, "unexpected response %s to %s", h.Type, request.Type())
}
