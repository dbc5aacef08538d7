// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"

	"margay.dev/wire/code"
)

// Kept is a connection that is opened on its first use, and again after it has ended. It is safe for
// concurrent use.
type Kept struct {
	turn   chan struct{} // a lock whose wait can be canceled; guards the fields below
	native *Conn         // nil if none is open
	closed bool
}

// NewKept returns a Kept without a connection. The caller must close it.
func NewKept() *Kept { return &Kept{turn: make(chan struct{}, 1)} }

// Get returns the connection, and calls open if there is none. Other callers wait meanwhile.
func (k *Kept) Get(ctx context.Context, open func(context.Context) (*Conn, error)) (*Conn, error) {
	select {
	case k.turn <- struct{}{}:
		defer func() { <-k.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if k.closed {
		return nil, code.New(code.ShuttingDown, "the Kafka listener has stopped")
	}
	if k.native != nil {
		if k.native.Session.Err() == nil {
			return k.native, nil
		}
		k.native.Close() // the broker has ended it, such as when its token expired
	}
	var err error
	k.native, err = open(ctx)
	return k.native, err
}

// Close waits for a connection that is being opened, and closes it. No other is opened afterwards.
func (k *Kept) Close() {
	k.turn <- struct{}{}
	defer func() { <-k.turn }()
	k.closed = true
	if k.native != nil {
		k.native.Close()
	}
}
