// SPDX-License-Identifier: Apache-2.0

package boltdb

import (
	"encoding/binary"
	"fmt"
	"os"

	bolt "go.etcd.io/bbolt"
)

// Layout of version 2 of bbolt's file format.
const (
	pageHeader     = 16 // id (8 bytes), flags (2), count (2), overflow pages (4)
	elementSize    = 16
	bucketHeader   = 16 // root page (8), sequence (8); root 0 means that the page follows inline
	metaRootAt     = pageHeader + 16
	metaFreelistAt = pageHeader + 32

	branchPage   = 0x01
	leafPage     = 0x02
	freelistPage = 0x10
	bucketEntry  = 0x01
)

// checkPages verifies that the pages form a tree within the file. bbolt trusts page links and
// lengths: a damaged one can make it loop, exhaust memory, or fault on a goroutine of its own.
// A length that is out of bounds panics here instead, and inspect recovers.
func checkPages(tx *bolt.Tx) error {
	file, err := os.ReadFile(tx.DB().Path())
	if err != nil {
		return err
	}
	if int64(len(file)) < tx.Size() {
		return fmt.Errorf("it is truncated to %d of %d bytes", len(file), tx.Size())
	}
	p := pages{file: file[:tx.Size():tx.Size()], size: uint64(tx.DB().Info().PageSize), seen: map[uint64]bool{0: true, 1: true}}
	meta := file[uint64(tx.ID()%2)*p.size:]
	if u64(meta, metaRootAt) != uint64(tx.Cursor().Bucket().Root()) { // a copy made by bbolt has them in another order
		meta = file[uint64(1-tx.ID()%2)*p.size:]
	}
	if err := p.visit(u64(meta, metaRootAt), p.tree); err != nil {
		return err
	}
	return p.visit(u64(meta, metaFreelistAt), p.freelist)
}

type pages struct {
	file []byte
	size uint64
	seen map[uint64]bool
}

func (p *pages) claim(id uint64) error {
	if id >= uint64(len(p.file))/p.size || p.seen[id] {
		return fmt.Errorf("page %d is out of bounds or used twice", id)
	}
	p.seen[id] = true
	return nil
}

func (p *pages) visit(id uint64, check func(page []byte) error) error {
	page := p.file[id*p.size:]
	if u64(page, 0) != id {
		return fmt.Errorf("page %d has a wrong header", id)
	}
	n := 1 + u32(page, 12)
	for i := range n {
		if err := p.claim(id + i); err != nil {
			return err
		}
	}
	return check(page[: n*p.size : n*p.size])
}

func (p *pages) tree(page []byte) (err error) {
	flags, count := u16(page, 8), u16(page, 10)
	if flags != leafPage && (flags != branchPage || count == 0) {
		return fmt.Errorf("database page %d is neither a branch nor a leaf page", u64(page, 0))
	}
	for i := uint64(0); i < count && err == nil; i++ {
		e := page[pageHeader+i*elementSize:]
		if flags == branchPage { // key offset (4 bytes), key length (4), child page (8)
			_ = e[u32(e, 0):][:u32(e, 4)]
			err = p.visit(u64(e, 8), p.tree)
			continue
		}
		// flags, key offset, key length and value length, 4 bytes each
		value := e[u32(e, 4)+u32(e, 8):][:u32(e, 12):u32(e, 12)]
		switch {
		case u32(e, 0)&bucketEntry == 0:
		case u64(value, 0) == 0:
			err = p.tree(value[bucketHeader:])
		default:
			err = p.visit(u64(value, 0), p.tree)
		}
	}
	return err
}

func (p *pages) freelist(page []byte) (err error) {
	if u16(page, 8) != freelistPage {
		return fmt.Errorf("page %d is not a free list", u64(page, 0))
	}
	count, ids := u16(page, 10), page[pageHeader:]
	if count == 0xffff {
		count, ids = u64(ids, 0), ids[8:]
	}
	for i := uint64(0); i < count && err == nil; i++ {
		err = p.claim(u64(ids, 8*i))
	}
	return err
}

func u16(b []byte, at uint64) uint64 { return uint64(binary.NativeEndian.Uint16(b[at:])) }
func u32(b []byte, at uint64) uint64 { return uint64(binary.NativeEndian.Uint32(b[at:])) }
func u64(b []byte, at uint64) uint64 { return binary.NativeEndian.Uint64(b[at:]) }
