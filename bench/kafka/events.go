// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"math/rand/v2"
)

// events is an endless text of JSON events, which zstd shrinks about eightfold. It is the same in every run.
type events struct {
	text []byte
	next int
}

func newEvents() *events {
	const size = 4 << 20 // above any batch, so that no codec sees the text repeat
	kinds := []string{"view", "click", "purchase", "add_to_cart", "search"}
	r := rand.New(rand.NewPCG(1, 2))
	var text []byte
	for i := 0; len(text) < size; i++ {
		text = fmt.Appendf(text, `{"id":%d,"user":"user-%d","event":%q,"amount":%d,"url":"https://shop.example.com/products/%d",`+
			`"agent":"Mozilla/5.0 (X11; Linux x86_64)","time":%d}`+"\n",
			i, r.IntN(10_000), kinds[r.IntN(len(kinds))], r.IntN(1000), r.IntN(500), 1_700_000_000_000+7*int64(i))
	}
	return &events{text: text}
}

// fill overwrites p with the next part of the text.
func (e *events) fill(p []byte) {
	for len(p) > 0 {
		n := copy(p, e.text[e.next:])
		p = p[n:]
		e.next = (e.next + n) % len(e.text)
	}
}
