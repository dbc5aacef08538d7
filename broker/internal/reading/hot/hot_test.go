// SPDX-License-Identifier: Apache-2.0

package hot

import (
	"encoding/binary"
	"sync"
	"testing"
)

const testLimit = 4 << 20

func TestValueIsCopiedOnSecondOffer(t *testing.T) {
	var c Values
	v := Value{ID: ID{1, 7}, Headers: []byte("h"), Data: []byte("d")}
	if c.Offer(v, testLimit); c.Get(v.ID) != nil {
		t.Fatal("a value was cached after one read")
	}
	c.Offer(v, testLimit)
	v.Headers[0], v.Data[0] = 0, 0
	if got := c.Get(v.ID); got == nil || string(got.Headers) != "h" || string(got.Data) != "d" {
		t.Fatalf("got %+v", got)
	}
	if c.Get(ID{1, 7 + cells}) != nil {
		t.Error("another offset with the same cell was a hit")
	}
	for opening := range uint64(4 * cells) {
		if opening != 1 && c.Get(ID{opening, 7}) != nil {
			t.Fatalf("opening %d sees the value of opening 1", opening)
		}
	}
}

func TestLargeValueIsNotCached(t *testing.T) {
	var c Values
	for range 2 {
		c.Offer(Value{Data: make([]byte, MaxValue+1)}, testLimit)
	}
	if c.Bytes() != 0 {
		t.Fatalf("the cache holds %d bytes", c.Bytes())
	}
}

func TestLimitHoldsUnderConcurrentUse(t *testing.T) {
	var c Values
	var wg sync.WaitGroup
	for opening := range uint64(4) {
		wg.Go(func() {
			data := make([]byte, MaxValue)
			for i := range uint64(4000) {
				id := ID{opening, i / 2}
				binary.LittleEndian.PutUint64(data, id.Offset)
				c.Offer(Value{ID: id, Data: data}, testLimit)
				if v := c.Get(id); v != nil && binary.LittleEndian.Uint64(v.Data) != id.Offset {
					t.Errorf("%v has another record's value", id)
				}
				if n := c.Bytes(); n > testLimit {
					t.Errorf("the cache holds %d bytes", n)
					return
				}
			}
		})
	}
	wg.Wait()
	held := int64(tableBytes)
	for i := range cells {
		if v := c.table.Load().values[i].Load(); v != nil {
			held += v.size()
		}
	}
	if held != c.Bytes() {
		t.Errorf("the cache holds %d bytes but counts %d", held, c.Bytes())
	}
}
