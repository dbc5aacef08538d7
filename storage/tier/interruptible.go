// SPDX-License-Identifier: Apache-2.0

package tier

import (
	"context"
	"fmt"
	"io"
	"sync"
)

// maxCalls bounds the calls in flight, and so the threads that a hung file system can hold.
const maxCalls = 64

// Interruptible returns a store whose calls return when their context ends, even if s blocks, as a
// directory on a hung NFS mount does. The abandoned call may still take effect. Its goroutine ends
// when s returns, and nothing waits for it.
func Interruptible(s Store) Store {
	return &interruptible{Store: s, calls: make(chan struct{}, maxCalls)}
}

type interruptible struct {
	Store
	calls chan struct{}
}

// await runs call on its own goroutine, and waits for it until ctx ends.
func await[T any](ctx context.Context, s *interruptible, verb, name string, call func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	select {
	case s.calls <- struct{}{}:
		done := make(chan result, 1)
		go func() {
			value, err := call()
			<-s.calls
			done <- result{value, err}
		}()
		select {
		case r := <-done:
			return r.value, r.err
		case <-ctx.Done():
		}
	case <-ctx.Done():
	}
	var none T
	return none, fmt.Errorf("%s %s in %s: %w", verb, name, s, context.Cause(ctx))
}

func (s *interruptible) Put(ctx context.Context, name string, body io.Reader, size int64, sum MD5) error {
	lent := &lentReader{body: body}
	defer lent.revoke()
	var passed io.Reader = lent
	if _, checked := body.(CheckedBody); checked {
		passed = CheckedBody{lent}
	}
	_, err := await(ctx, s, "put", name, func() (struct{}, error) { return struct{}{}, s.Store.Put(ctx, name, passed, size, sum) })
	return err
}

func (s *interruptible) Get(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	return await(ctx, s, "get", name, func() ([]byte, error) { return s.Store.Get(ctx, name, offset, length) })
}

func (s *interruptible) List(ctx context.Context, prefix string) ([]Object, error) {
	return await(ctx, s, "list", prefix, func() ([]Object, error) { return s.Store.List(ctx, prefix) })
}

func (s *interruptible) Delete(ctx context.Context, name string) error {
	_, err := await(ctx, s, "delete", name, func() (struct{}, error) { return struct{}{}, s.Store.Delete(ctx, name) })
	return err
}

// lentReader keeps an abandoned Put from reading a body that its caller has taken back.
type lentReader struct {
	mu   sync.Mutex // held during a read, so that revoke waits for it
	body io.Reader  // nil once revoked
}

func (r *lentReader) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.body == nil {
		return 0, io.ErrClosedPipe
	}
	return r.body.Read(p)
}

func (r *lentReader) revoke() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.body = nil
}
