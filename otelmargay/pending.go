// SPDX-License-Identifier: Apache-2.0

package otelmargay

import (
	"context"
	"maps"
	"slices"
	"sync"

	"go.opentelemetry.io/otel/trace"

	"margay.dev/client"
)

// pendingSpans holds the spans of asynchronous publishes until their results arrive. The futures of
// a batch share a Done channel, so one goroutine waits for each batch. The client's buffer bounds
// the batches, and closing the client completes them.
type pendingSpans struct {
	ending sync.Mutex // held while spans end, so that endCompleted waits for them; locked before mu

	mu      sync.Mutex
	batches map[<-chan struct{}][]pendingSpan
}

type pendingSpan struct {
	span   trace.Span
	future client.Future
}

func (p *pendingSpans) add(span trace.Span, f client.Future) {
	done := f.Done()
	if !span.IsRecording() {
		span.End()
		return
	}
	if completed(done) {
		pendingSpan{span, f}.end()
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.batches == nil {
		p.batches = map[<-chan struct{}][]pendingSpan{}
	}
	if p.batches[done] == nil {
		go func() {
			<-done
			p.ending.Lock()
			defer p.ending.Unlock()
			p.endBatch(done)
		}()
	}
	p.batches[done] = append(p.batches[done], pendingSpan{span, f})
}

// endCompleted returns when the span of every completed publish has ended.
func (p *pendingSpans) endCompleted() {
	p.ending.Lock()
	defer p.ending.Unlock()
	p.mu.Lock()
	batches := slices.Collect(maps.Keys(p.batches))
	p.mu.Unlock()
	for _, done := range batches {
		if completed(done) {
			p.endBatch(done)
		}
	}
}

// endBatch ends the spans of a completed batch. The caller holds p.ending.
func (p *pendingSpans) endBatch(done <-chan struct{}) {
	p.mu.Lock()
	spans := p.batches[done]
	delete(p.batches, done)
	p.mu.Unlock()
	for _, s := range spans {
		s.end()
	}
}

func (s pendingSpan) end() {
	ack, err := s.future.Wait(context.Background())
	endSend(s.span, ack, err)
}

func completed(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	default:
		return false
	}
}
