// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"context"
	"math"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Clients hide a lost response by retrying. The one unknown outcome that they report at once is that of a
// batch which the shard is past and no longer remembers (S7), so the tap responds with that.
//
// A named producer concludes from this response that the shard has reached the sequence. If the batch were
// missing, its successors would be stored after a permanent hole, which breaks R18. The frames do not show
// whether a producer has a name, so two rules prevent such a hole:
//
//   - The batch of a producer whose state the application has asked for is never withheld.
//   - A withheld batch is sent after all if a successor names it. Its outcome was unknown, so it may be stored.

const (
	pollInterval = time.Millisecond
	// ownCorrelation is the correlation id of a withheld batch that is sent late. No client counts so far.
	ownCorrelation = math.MaxUint64
)

// intercept asks the observer. A shard never forgets the producer of a processor's effects, so their only
// unknown outcome is a lost connection.
func (t *Tap) intercept(e Event) Decision {
	d := t.cfg.Observer.Intercept(e)
	if d.Unknown && e.Effect {
		return Decision{Drop: true}
	}
	return d
}

// producerShard identifies one line of batches.
type producerShard struct {
	log      batch.LogID
	shard    uint32
	producer uint64
}

func lineOf(p *wire.Publish) producerShard {
	return producerShard{p.Log, p.Shard, p.Batch.ProducerID()}
}

// withheldBatch is a batch that the broker has not seen, and whose outcome was reported as unknown.
type withheldBatch struct {
	frame
	sequence uint64
}

func (t *Tap) noteNamed(producer uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.named[producer] = true
}

// withhold keeps a write from the broker, and reports whether that is safe.
func (t *Tap) withhold(f frame, p *wire.Publish) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.named[p.Batch.ProducerID()] {
		return false
	}
	// Only the batches of other producers name a predecessor.
	if p.Batch.ProducerID() != 0 && !p.External.IsSet() {
		f.Corr = ownCorrelation
		t.withheld[lineOf(p)] = withheldBatch{f, p.Batch.ProducerSequence()}
	}
	return true
}

// takeWithheld returns the withheld batch that must precede p. The argument may be nil.
func (t *Tap) takeWithheld(p *wire.Publish) (frame, bool) {
	if p == nil {
		return frame{}, false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	w, ok := t.withheld[lineOf(p)]
	delete(t.withheld, lineOf(p))
	return w.frame, ok && p.Previous == w.sequence
}

// externalWrite identifies the attempts of a write over HTTP.
type externalWrite struct {
	secret   [16]byte
	sequence uint64
}

// noteUnknown makes one repeat of a publish over HTTP unknown too. The SDKs send a record that has failed in a
// shared request again by itself, which would hide the fault. The application's own retry must succeed.
func (t *Tap) noteUnknown(req request) {
	if req.Kind != Publish || !req.write.External.IsSet() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.unknown[externalWrite{req.write.External.Secret, req.write.Batch.ProducerSequence()}] = true
}

// takeUnknown reports whether p is the repeat that [Tap.noteUnknown] expects. The argument may be nil.
func (t *Tap) takeUnknown(p *wire.Publish) bool {
	if p == nil {
		return false
	}
	write := externalWrite{p.External.Secret, p.Batch.ProducerSequence()}
	t.mu.Lock()
	defer t.mu.Unlock()
	defer delete(t.unknown, write)
	return t.unknown[write]
}

// refuseAsUnknown responds to a withheld write. It lets the responses to the shard's earlier writes go first,
// because a client repeats a batch that is out of order while its predecessor is pending.
func (r *relay) refuseAsUnknown(ctx context.Context, corr uint64, p *wire.Publish) error {
	awaitCondition(ctx, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		for _, earlier := range r.pending {
			if earlier.write != nil && lineOf(earlier.write) == lineOf(p) {
				return false
			}
		}
		return true
	})
	return unknownOutcome(corr, p).writeTo(r.down)
}

func unknownOutcome(corr uint64, p *wire.Publish) frame {
	err := code.New(code.OutOfOrder, "the shard cannot tell whether it has stored the batch (an injected fault)").
		With(code.DetailLastSequence, p.Batch.ProducerSequence())
	err.Class = code.ClassUnknown
	return encode(corr, wire.NewError(err))
}
