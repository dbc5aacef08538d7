// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/schemas"
	"margay.dev/schemas/registry/internal/state"
	"margay.dev/wire/code"
)

// memory is a [Cache] with small pages and a random delay before each request.
type memory struct {
	mu          sync.Mutex
	rng         *rand.Rand
	items       map[string]Item
	offset      uint64
	generation  uint64
	pageSize    int
	listed      int    // the items that List has returned
	silent      bool   // requests hang
	losesAcks   bool   // a write reports the conflict of its second attempt
	betweenPage func() // if set, it runs once before a listing continues
}

func newMemory(seed uint64) *memory {
	return &memory{rng: rand.New(rand.NewPCG(seed, 0)), items: map[string]Item{}, generation: 1, pageSize: 7}
}

func (c *memory) with(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *memory) arrive(ctx context.Context) error {
	for silent := true; silent; {
		var delay time.Duration
		c.with(func() { delay, silent = time.Duration(1+c.rng.IntN(5000))*time.Microsecond, c.silent })
		if time.Sleep(delay); ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

func (c *memory) Get(ctx context.Context, key string) (item Item, term Term, err error) {
	err = c.arrive(ctx)
	c.with(func() { item, term = c.items[key], Term{Generation: c.generation} })
	return item, term, err
}

func (c *memory) List(ctx context.Context, prefix, after string) (page Page, err error) {
	var hook func()
	c.with(func() {
		if _, continues := c.items[after]; continues {
			hook, c.betweenPage = c.betweenPage, nil
		}
	})
	if hook != nil {
		hook()
	}
	err = c.arrive(ctx)
	c.with(func() {
		page.Term.Generation = c.generation
		for _, key := range slices.Sorted(maps.Keys(c.items)) {
			if len(page.Items) == c.pageSize {
				page.Next = page.Items[c.pageSize-1].Key
			} else if key > after && strings.HasPrefix(key, prefix) {
				page.Items = append(page.Items, c.items[key])
				c.listed++
			}
		}
	})
	return page, err
}

func (c *memory) Write(ctx context.Context, items []Item) (Fence, error) {
	if err := c.arrive(ctx); err != nil {
		return Fence{}, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.items[items[0].Key].Fence != items[0].Fence {
		return Fence{}, code.New(code.Conflict, "the key has changed")
	}
	for _, item := range items {
		c.offset++
		item.Fence = Fence{c.offset, c.generation}
		if c.items[item.Key] = item; item.Value == nil {
			delete(c.items, item.Key)
		}
	}
	if c.losesAcks {
		return Fence{}, code.New(code.Conflict, "the key has changed")
	}
	return c.items[items[0].Key].Fence, nil
}

// save returns the function that loses all later writes, as a forced promotion does.
func (c *memory) save() (rollBack func()) {
	items, offset := maps.Clone(c.items), c.offset
	return func() { c.with(func() { c.items, c.offset, c.generation = items, offset, c.generation+1 }) }
}

// listener is one broker's mirror of a namespace.
type listener struct {
	*Mirror
	t *testing.T
}

func listen(t *testing.T, c Cache) listener {
	s := New(c, 1<<30)
	t.Cleanup(s.Close)
	return listener{s.Mirror("t/n"), t}
}

func (l listener) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Error(err)
	}
}

func register(st *state.State, subject, text string) (*state.Version, []state.Entry, error) {
	var fingerprint [32]byte
	copy(fingerprint[:], text)
	hash, _ := st.HashOf(fingerprint, nil)
	p := &state.Proposal{Subject: subject, ID: state.NoID, Hash: hash, Format: schemas.Avro, Text: text}
	return st.Register(p, func(schemas.Level, []*state.Version) error { return nil })
}

func (l listener) add(subject, text string) (v *state.Version) {
	l.must(l.Change(l.t.Context(), func(st *state.State) (entries []state.Entry, err error) {
		v, entries, err = register(st, subject, text)
		return entries, err
	}))
	return v
}

func (l listener) purge(subject string) {
	for _, permanent := range []bool{false, true} {
		l.must(l.Change(l.t.Context(), func(st *state.State) ([]state.Entry, error) {
			_, entries, err := st.DeleteSubject(subject, permanent)
			return entries, err
		}))
	}
}

// addMany gives a subject n versions of one schema, in few changes.
func (l listener) addMany(subject string, n int) {
	id := l.add(subject, "many").ID
	l.must(l.Change(l.t.Context(), func(*state.State) (entries []state.Entry, _ error) {
		for number := 2; number <= n; number++ {
			entries = append(entries, state.Entry{Version: &state.Version{Subject: subject, Number: number, ID: id}})
		}
		return entries, nil
	}))
}

func (l listener) dump() string {
	st, err := l.Read(l.t.Context())
	if err != nil {
		l.t.Fatal(err)
	}
	text := fmt.Sprintln(st.Head(), st.Bytes())
	for v := range st.All("", state.WithDeleted) {
		s, err := st.Schema(v.ID)
		text += fmt.Sprintln(*v, s, err)
	}
	return text
}

// agree compares mirrors with a new one.
func agree(t *testing.T, c Cache, all ...listener) {
	t.Helper()
	want := listen(t, c).dump()
	for i, l := range all {
		if got := l.dump(); got != want {
			t.Errorf("mirror %d has\n%.600s\nand a new one\n%.600s", i, got, want)
		}
	}
}

func TestStoredFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemory(1)
		l := listen(t, c)
		l.add("gone", "old")
		l.purge("gone")
		l.add("s", `"<int>"`)
		l.must(l.Change(t.Context(), func(st *state.State) ([]state.Entry, error) { return st.Configure("s", schemas.Full, nil) }))
		var got string
		for _, key := range slices.Sorted(maps.Keys(c.items)) {
			got += fmt.Sprintf("%s %s\n", key, c.items[key].Value)
		}
		const want = `e/t/n/0000000000000004 {"version":{"subject":"gone","number":1,"id":0,"removed":true}}
e/t/n/0000000000000005 {"schema":{"id":284523516,"hash":"fff3fc153f4dba9af9724ae8002b4de05373e79a524e9827441160474a0ebe06","guid":"fff3fc15-3f4d-ba9a-f972-4ae8002b4de0"}}
e/t/n/0000000000000006 {"schema":{"id":816344975,"hash":"b4ade086a04794afced58cd64f870743d1a61103a0a51a7f5f55bb0407c7f618","guid":"b4ade086-a047-94af-ced5-8cd64f870743","format":"AVRO","text":"\"<int>\""}}
e/t/n/0000000000000007 {"version":{"subject":"s","number":1,"id":816344975}}
e/t/n/0000000000000008 {"settings":{"subject":"s","level":"FULL"}}
h/t/n {"seq":8,"versions":1}
`
		if got != want {
			t.Errorf("the cache has\n%s", got)
		}
	})
}

func TestConcurrentListenersGiveEachVersionOnce(t *testing.T) {
	for seed := range uint64(5) {
		synctest.Test(t, func(t *testing.T) {
			c := newMemory(seed)
			c.losesAcks = seed%2 == 1
			all := []listener{listen(t, c), listen(t, c), listen(t, c)}
			var numbers sync.Map
			var writers sync.WaitGroup
			for w := range 6 {
				writers.Go(func() {
					for i := range 6 {
						v := all[w%3].add("shared", fmt.Sprint(w, i))
						if _, twice := numbers.LoadOrStore(v.Number, true); twice {
							t.Errorf("seed %d: version %d was given twice", seed, v.Number)
						}
						st, err := all[(w+1)%3].Read(t.Context())
						if err == nil {
							_, err = st.Schema(v.ID)
						}
						all[0].must(err)
						all[w%3].add(fmt.Sprint(w), fmt.Sprint("own", w, i))
						all[(w+i)%3].purge(fmt.Sprint(w))
					}
				})
			}
			writers.Wait()
			agree(t, c, all...)
		})
	}
}

func TestMirrorListsOnlyWhatItLacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemory(1)
		a, b := listen(t, c), listen(t, c)
		a.addMany("s", 100)
		b.dump()
		c.with(func() { c.listed, c.generation = 0, c.generation+1 })
		b.dump()
		a.add("s", "next")
		b.add("s", "last")
		if c.listed != 2 {
			t.Errorf("listed %d keys for one registration", c.listed)
		}
	})
}

func TestMirrorForgetsWhatARollbackHasLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemory(1)
		a, b := listen(t, c), listen(t, c)
		a.add("s", "kept")
		rollBack := c.save()
		a.add("s", "lost")
		rollBack()
		b.add("s", "reuses the sequences and the offsets")
		agree(t, c, a, b)
	})
}

func TestMirrorThatMissesTombstonesLoadsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemory(1)
		c.pageSize = 500
		a, idle := listen(t, c), listen(t, c)
		a.add("first", "1")
		a.addMany("bulk", 1500)
		idle.dump()
		// The removal happens after the first page of a new mirror's load.
		c.betweenPage = func() {
			a.purge("first")
			a.purge("bulk")
			a.add("last", "2")
		}
		loading := listen(t, c)
		loading.dump()
		agree(t, c, a, idle, loading)
		if len(c.items) > 1100 {
			t.Errorf("the cache keeps %d keys", len(c.items))
		}
	})
}

func TestMirrorServesOnlyWhatItKnowsWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemory(1)
		l := listen(t, c)
		id := l.add("s", "known").ID
		read := func(id int32) (stale bool, took time.Duration, err error) {
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			_, stale, err = l.ReadKnown(ctx, func(st *state.State) bool {
				_, err := st.Schema(id)
				return err == nil
			})
			return stale, time.Since(began), err
		}
		c.with(func() { c.silent = true })
		for _, want := range []time.Duration{patience, 0} {
			if stale, took, err := read(id); !stale || took != want || err != nil {
				t.Errorf("a known id: stale %v after %v, %v", stale, took, err)
			}
		}
		if _, _, err := read(id + 1); !errors.Is(err, code.Timeout) {
			t.Errorf("an unknown id: %v", err)
		}
		c.with(func() { c.silent = false })
		time.Sleep(time.Second)
		if stale, _, err := read(id); stale || err != nil {
			t.Errorf("after the leader's return: stale %v, %v", stale, err)
		}
	})
}

func TestUnusedMirrorsAreDroppedAndLoadedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const budget = 3 * mirrorOverhead
		s := New(newMemory(1), budget)
		defer s.Close()
		for round := range 2 {
			for n := range 5 {
				v := listener{s.Mirror(fmt.Sprint("t/", n)), t}.add("s", fmt.Sprint(round))
				if v.Number != round+1 || s.Bytes() > budget {
					t.Errorf("namespace %d got version %d, and the mirrors take %d bytes", n, v.Number, s.Bytes())
				}
			}
		}
	})
}
