// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"margay.dev/kafka/internal/group"
	"margay.dev/wire/batch"
)

const (
	session = 45 * time.Second
	// restoredEra is an era that a restore or a forced promotion starts.
	restoredEra = 1_800_000_000_000_000
)

// world is a group with its store, its topics and its clients.
type world struct {
	*Group
	t       *testing.T
	now     time.Time
	stored  []byte
	topics  map[string]Topic
	logs    map[batch.LogID]string // the topic of every log that has existed
	catalog uint64
	clients []*client
	ids     int
	// takenBy holds the client that last began to consume each partition, and takes counts those events.
	takenBy map[Partition]*client
	takes   map[Partition]int
}

// client follows the protocol as the Kafka clients do.
type client struct {
	id, instance    string
	names           []string
	regex, assignor string
	hidden          string // a topic that it may not read
	rebalance       time.Duration

	epoch     int32
	consuming map[Partition]group.History
	assigned  map[Partition]bool // it has yet to stop consuming the others
	complete  bool               // the next heartbeat has all fields
	changed   bool               // the next heartbeat reports its partitions
	heardAt   time.Time
}

func newWorld(t *testing.T) *world {
	w := &world{
		t: t, now: time.Unix(1e9, 0), stored: []byte("{}"), topics: map[string]Topic{}, logs: map[batch.LogID]string{},
		takenBy: map[Partition]*client{}, takes: map[Partition]int{},
	}
	w.failOver()
	return w
}

// create creates a topic, or replaces it.
func (w *world) create(name string, partitions int) {
	log := batch.LogID{byte(len(w.logs)), byte(len(w.logs) >> 8), 1}
	w.logs[log] = name
	w.setTopic(name, Topic{group.History{Log: log}, partitions})
}

func (w *world) setTopic(name string, t Topic) {
	w.catalog++
	w.topics[name] = t
	if t.Partitions == 0 {
		delete(w.topics, name)
	}
}

func (w *world) membership() (m group.Membership) {
	if err := json.Unmarshal(w.stored, &m); err != nil {
		w.t.Fatal(err)
	}
	return m
}

func (w *world) store(m *group.Membership) {
	if m != nil {
		w.stored, _ = json.Marshal(m)
	}
}

func (w *world) failOver() {
	w.Group = Restore(w.now, w.membership(), func(topic string) Topic { return w.topics[topic] })
	w.Limits = group.Limits{Members: 1000, Bytes: 1 << 20}
}

// serve does what a coordinator does around a request.
func (w *world) serve(h Heartbeat) Result {
	if err := h.Validate(); err != nil {
		return Result{Err: err}
	}
	w.Follow()
	r := w.Heartbeat(w.now, h)
	w.Tick(w.now)
	w.store(w.Unsaved())
	return r
}

func (w *world) mayCommit(who group.Identity) int16 {
	w.Follow()
	code := w.MayCommit(w.now, who)
	w.store(w.Unsaved())
	return code
}

func (c *client) identity() group.Identity { return group.Identity{ID: c.id, Generation: c.epoch} }

// sleep lets time pass. A client that has had no response for a whole session stops consuming.
func (w *world) sleep(d time.Duration) {
	w.now = w.now.Add(d)
	for _, c := range w.clients {
		if w.now.Sub(c.heardAt) >= session {
			c.loseAll()
		}
	}
	w.Tick(w.now)
	w.store(w.Unsaved())
}

// add starts a client, which has yet to send anything.
func (w *world) add(names ...string) *client {
	w.ids++
	c := &client{id: fmt.Sprintf("m%03d", w.ids*37%1000), names: append([]string{}, names...), rebalance: time.Hour}
	c.loseAll()
	w.clients = append(w.clients, c)
	return c
}

// crash ends a client without a word to the group.
func (w *world) crash(c *client) {
	w.clients = slices.DeleteFunc(w.clients, func(other *client) bool { return other == c })
}

func (w *world) stop(c *client, epoch int32) {
	w.crash(c)
	w.serve(Heartbeat{ID: c.id, Epoch: epoch})
}

func (c *client) loseAll() {
	c.epoch, c.complete = JoinEpoch, true
	c.consuming, c.assigned = map[Partition]group.History{}, nil
}

// release stops consuming the partitions that are no longer assigned.
func (c *client) release() {
	for p := range c.consuming {
		if !c.assigned[p] {
			delete(c.consuming, p)
			c.changed = true
		}
	}
}

type readable struct {
	w      *world
	hidden string
}

func (r readable) View() View { return View{Catalog: r.w.catalog, Grants: "all but " + r.hidden} }

func (r readable) Topics() []string {
	return slices.DeleteFunc(slices.Collect(maps.Keys(r.w.topics)), func(name string) bool { return name == r.hidden })
}

func (w *world) request(c *client) Heartbeat {
	h := Heartbeat{ID: c.id, Epoch: c.epoch, SessionTimeout: session, RebalanceTimeout: -1, Readable: readable{w, c.hidden}}
	if c.complete {
		h.InstanceID, h.RebalanceTimeout, h.Assignor = c.instance, c.rebalance, c.assignor
		h.Names, h.Regex = c.names, new(c.regex)
	}
	if c.complete || c.changed {
		h.Owned = []TopicPartitions{}
		for p, history := range c.consuming {
			h.Owned = append(h.Owned, TopicPartitions{Log: history.Log, Partitions: []int32{p.Index}})
		}
	}
	return h
}

// receive applies a response. It fails the test if the client gets a partition that another consumes.
func (w *world) receive(c *client, r Result) {
	w.t.Helper()
	if r.Err != nil {
		c.loseAll()
		return
	}
	c.epoch, c.heardAt = r.Epoch, w.now
	c.complete, c.changed = false, false
	if r.Assignment == nil {
		return
	}
	c.assigned = map[Partition]bool{}
	for _, t := range r.Assignment {
		for _, index := range t.Partitions {
			p := Partition{Topic: w.logs[t.Log], Index: index}
			c.assigned[p] = true
			if _, already := c.consuming[p]; !already {
				w.take(c, p, t.Log)
			}
		}
	}
}

func (w *world) take(c *client, p Partition, log batch.LogID) {
	w.t.Helper()
	for _, other := range w.clients {
		if _, consuming := other.consuming[p]; consuming {
			w.t.Fatalf("%s gets %v while %s consumes it", c.id, p, other.id)
		}
	}
	c.consuming[p] = group.History{Log: log, Era: w.topics[p.Topic].Era}
	c.changed = true
	if w.takenBy[p] != c {
		w.takenBy[p] = c
		w.takes[p]++
	}
}

// beat sends one heartbeat, and returns its error code.
func (w *world) beat(c *client) int16 {
	w.t.Helper()
	r := w.serve(w.request(c))
	w.receive(c, r)
	code, _ := r.Err.Fields()
	return code
}

// round makes every client send a heartbeat, and confirm a revocation at once.
func (w *world) round() {
	w.t.Helper()
	for _, c := range w.clients {
		w.beat(c)
		c.release()
		if c.changed {
			w.beat(c)
		}
	}
}

func (w *world) settle() {
	w.t.Helper()
	for range 6 {
		w.round()
		w.round()
		if w.State() != Reconciling && w.Len() == len(w.clients) {
			return
		}
	}
	w.t.Fatalf("the group does not settle: %+v", w.Describe())
}

func (c *client) partitions() []Partition { return sorted(slices.Collect(maps.Keys(c.consuming))) }

func (w *world) expect(c *client, want string) {
	w.t.Helper()
	if got := fmt.Sprint(c.partitions()); got != want {
		w.t.Fatalf("%s consumes %s, want %s", c.id, got, want)
	}
}

func (w *world) code(what string, got, want int16) {
	w.t.Helper()
	if got != want {
		w.t.Fatalf("%s: got code %d, want %d", what, got, want)
	}
}
