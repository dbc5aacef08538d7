// SPDX-License-Identifier: Apache-2.0

//go:build unix

package keeper

import "sync"

// Pool holds idle keepers, because starting one costs far more than a short command does. It has at
// most as many as commands have run concurrently. The zero value is empty, and safe for concurrent use.
type Pool struct {
	mu   sync.Mutex
	idle []*link
}

// take returns an idle keeper, or nil. The pool may be nil.
func (p *Pool) take() *link {
	if p == nil {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.idle) == 0 {
		return nil
	}
	last := len(p.idle) - 1
	k := p.idle[last]
	p.idle = p.idle[:last]
	return k
}

func (p *Pool) put(k *link) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = append(p.idle, k)
}

// Close ends the idle keepers, and waits for them.
func (p *Pool) Close() {
	for k := p.take(); k != nil; k = p.take() {
		k.close()
	}
}
