// SPDX-License-Identifier: Apache-2.0

package order

import (
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Fence examines a response that would end the batch with the ticket. If an earlier attempt is in doubt, it
// may still arrive, by an old connection or a forwarding broker, and be stored after all. The batch is
// then sent once more, with an [Item.Attempt] that makes the shard exclude the earlier ones.
//
// Fence returns nil if it has arranged that. Otherwise it returns the error that the caller must process.
func (l *Line[T]) Fence(ticket uint64, err *code.Error) *code.Error {
	i := l.sentAs(ticket)
	// A named producer's next process may use the sequence again, and would not know the attempt's number.
	if i < 0 || !l.items[i].maybe || l.items[i].overtaken || l.id == 0 || l.cfg.Named != 0 {
		return err
	}
	switch it := l.items[i]; {
	case it.unfenced == nil && dependsOnState(err):
		it.unfenced = err
		l.onResponse(ticket)
		l.rewind = true
		l.turn()
		return nil
	case it.unfenced == nil:
	case wire.Fenced(err):
		it.maybe = false
	}
	return err
}

// dependsOnState reports whether a shard has refused a batch for a reason that another write can remove.
func dependsOnState(err *code.Error) bool {
	return err.Details.Set.Has(code.DetailIndex) || err.Code == code.StorageFull || err.Code == code.TooMany
}

// inDoubt returns the error for a refused batch of which an earlier attempt may be stored, now or later.
func inDoubt(err *code.Error) *code.Error {
	if err.Code == code.Conflict && err.Details.Set.Has(code.DetailLatest) {
		// Applications take a conflict to mean that they have not written, whatever its class.
		return code.New(code.OutcomeUnknown, "a retry failed its condition, but an earlier attempt may still be stored: %s", err.Message)
	}
	e := *err
	return e.WithClass(code.ClassUnknown)
}
