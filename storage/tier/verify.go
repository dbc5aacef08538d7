// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"context"
	"fmt"
)

// Verifier is a [Store] that knows more about an object than a read shows.
type Verifier interface {
	// Verify does the work of the function [Verify].
	Verify(ctx context.Context, o Object) error
}

// Verify returns nil only if the store has an object of that name and size, can read it now, and has
// announced no plan to delete it. It reads only the last byte, so the size must be positive.
//
// If the error matches [ErrNotFound], [ErrDamaged] or [ErrArchived], another upload replaces the object.
// If it matches [ErrExpiring], the operator must change the store. Any other error says nothing about the
// object.
func Verify(ctx context.Context, s Store, o Object) error {
	if v, ok := s.(Verifier); ok {
		return v.Verify(ctx, o)
	}
	last, err := s.Get(ctx, o.Name, o.Size-1, 2) // a longer object has a second byte
	if err == nil && len(last) != 1 {
		return fmt.Errorf("verify %s in %s: its size is not %d bytes: %w", o.Name, s, o.Size, ErrDamaged)
	}
	return err
}
