// SPDX-License-Identifier: Apache-2.0

// Package tier defines the object store that holds the old segments of tiered logs, and the names
// and layout of its objects. See docs/formats/object.md.
//
// [Dir] is a store in a directory. Package tiertest has the tests that every store must pass.
//
// This package is not an API: it changes freely between releases.
package tier

import (
	"context"
	"crypto/md5"
	"errors"
	"fmt"
	"io"
)

var (
	// ErrNotFound means that the store responded, and has no object of that name.
	ErrNotFound = errors.New("no such object")
	// ErrDamaged means that an object's bytes are not those that were to be stored.
	ErrDamaged = errors.New("the object is damaged")
	// ErrArchived means that the store has the object, but cannot read it until an operator restores it.
	ErrArchived = errors.New("the object is archived")
	// ErrExpiring means that a rule of the store will delete the object.
	ErrExpiring = errors.New("a lifecycle rule will delete the object")
	// ErrUnavailable means that the store was unreachable or overloaded, so the same call may work later.
	ErrUnavailable = errors.New("the store is unavailable")
)

// MD5 is the checksum of a whole object.
type MD5 = [md5.Size]byte

// Store is an object store. Names are slash-separated paths, relative to the store's root.
//
// A store may repeat a request for a few seconds. The caller retries through a longer outage. All methods
// are safe for concurrent use.
type Store interface {
	// Put stores the size bytes of body under name, and replaces any object of that name.
	//
	// If it returns nil, the object is durable, and later calls see it. If body fails, ends early or
	// does not match sum, Put fails and stores nothing. After any other error, the whole object may
	// or may not be stored. Put does not read body after it has returned.
	Put(ctx context.Context, name string, body io.Reader, size int64, sum MD5) error
	// Get returns length bytes of an object, from offset. The length must be positive.
	//
	// If the object ends earlier, Get returns fewer bytes, or none. If there is no such object, the
	// error matches [ErrNotFound]. The caller owns the bytes.
	Get(ctx context.Context, name string, offset, length int64) ([]byte, error)
	// List returns all objects below a prefix that ends with a slash, at any depth, sorted by name.
	// They may include the remains of interrupted uploads; see [Unfinished]. In Margay's own stores, the
	// empty prefix lists all objects.
	List(ctx context.Context, prefix string) ([]Object, error)
	// Delete removes an object. If there is no such object, it returns nil.
	Delete(ctx context.Context, name string) error
	// String returns the store's URL, without credentials.
	String() string
}

// CheckedBody is a body for [Store.Put] that fails before its end unless it has the bytes from which the
// MD5 was computed. A store in this process need not compute that again, which would take a third of an
// upload's CPU time.
type CheckedBody struct{ io.Reader }

// Object is an entry of [Store.List].
type Object struct {
	Name string
	Size int64
}

// GetExact is [Store.Get] for a range that the object must have. If the object ends earlier, the
// error matches [ErrDamaged].
func GetExact(ctx context.Context, s Store, name string, offset, length int64) ([]byte, error) {
	data, err := s.Get(ctx, name, offset, length)
	if err == nil && int64(len(data)) != length {
		return nil, fmt.Errorf("get %s from %s: it ends before byte %d: %w", name, s, offset+length, ErrDamaged)
	}
	return data, err
}

// Checksummer is a [Store] that keeps a checksum of each object, which saves reading it.
type Checksummer interface {
	// Checksum returns what may be an object's MD5, or zero. Only a match proves anything, because an
	// encrypted object has another value.
	Checksum(ctx context.Context, name string) (MD5, error)
}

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
