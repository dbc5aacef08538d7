// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"sync"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/control"
)

// This file tells consumers of records that are missing from the middle of a log, because a repair
// dropped them or no reader can decode them.
//
// Kafka has no code for that. After OFFSET_OUT_OF_RANGE, a consumer would read up to the same loss
// forever, or skip the intact records after it. So fetches at the loss fail twice, and the third passes
// it. The codes differ, because no single one reaches every application: the Java client throws only on
// CORRUPT_MESSAGE, which franz-go before 1.22.6 retries silently.
//
// An application may exit on the error. The next connection from its host then passes that loss.

// loss identifies a range of lost offsets by its end, because a consumer may start inside it.
type loss struct {
	shard control.ShardRef
	end   uint64
}

// hostLoss is a loss that a client on a host has met.
type hostLoss struct {
	loss
	host string
}

// abandonedLosses counts the connections that closed after they were told of a loss and before they
// passed it. Its zero value is empty. It is safe for concurrent use.
type abandonedLosses struct {
	mu     sync.Mutex
	counts map[hostLoss]int
}

func (a *abandonedLosses) add(l hostLoss) {
	a.mu.Lock()
	defer a.mu.Unlock()
	putBounded(&a.counts, l, a.counts[l]+1)
}

// take reports whether such a connection is counted, and if so counts one less.
func (a *abandonedLosses) take(l hostLoss) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	count := a.counts[l]
	if count > 1 {
		a.counts[l] = count - 1
	} else {
		delete(a.counts, l)
	}
	return count > 0
}

// lossNotice returns the error code for a fetch that has reached a loss, or none if it may pass.
func (fr *Fetcher) lossNotice(l loss) int16 {
	last, told := fr.notices[l]
	next := errcode.None
	switch {
	case last == errcode.CorruptMessage:
		next = errcode.UnknownServerError
	case !told:
		// If an earlier connection of the host was told, the application may have exited on the error.
		// Telling it again would make it exit forever.
		toldBefore := fr.abandoned.take(hostLoss{l, fr.user.Host})
		if !toldBefore {
			next = errcode.CorruptMessage
		}
	}
	if next == errcode.None {
		delete(fr.notices, l)
	} else {
		putBounded(&fr.notices, l, next)
	}
	return next
}

// abandonLosses runs when the connection has closed.
func (fr *Fetcher) abandonLosses() {
	for l := range fr.notices {
		fr.abandoned.add(hostLoss{l, fr.user.Host})
	}
}
