// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Greet starts the protocol on a new connection, and returns its control lane. client names the
// caller in the broker's logs. If ctx ends first, Greet closes the connection. The caller must
// authenticate next, and close the connection after an error. Greet fails with [code.Unsupported] if either
// side is too old for the other.
func Greet(ctx context.Context, conn Conn, client string, offered wire.Features) (*Lane, error) {
	// Reads of a lane take no context, so only closing interrupts them.
	stop := context.AfterFunc(ctx, func() { _ = conn.Close(code.Timeout, "the handshake timed out") })
	defer stop()
	control, err := conn.OpenLane(ctx)
	if err != nil {
		return nil, err
	}
	var ok wire.HelloOk
	if err := control.Call(wire.NewHello(client, offered), &ok); err != nil {
		return nil, err
	}
	if err := ok.Check(); err != nil {
		return nil, err
	}
	return control, nil
}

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
