// SPDX-License-Identifier: Apache-2.0

package consumergroup

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"
	"time"

	"margay.dev/kafka/internal/assignor"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/group"
)

var randomTopics = []string{"a1", "a2", "b"}

// chaos takes random actions in a world.
type chaos struct {
	*world
	rng     *rand.Rand
	delayed []Heartbeat // copies of requests, which may arrive at any time
	commits []commit    // likewise
}

// commit is a client's commit in one partition, as of when it was sent.
type commit struct {
	who       group.Identity
	partition Partition
	history   group.History
	takes     int
}

func pick[T any](rng *rand.Rand, all []T) T { return all[rng.IntN(len(all))] }

func (x *chaos) subscribe(c *client) {
	c.names = slices.DeleteFunc(slices.Clone(randomTopics), func(string) bool { return x.rng.IntN(3) == 0 })
	c.regex = pick(x.rng, []string{"", "", "a.", ".*"})
	c.assignor = pick(x.rng, []string{assignor.Uniform, assignor.Range})
	c.complete = true
}

func (x *chaos) startClient() {
	instance := pick(x.rng, []string{"", "", "i0", "i1"})
	taken := instance != "" && slices.ContainsFunc(x.clients, func(c *client) bool { return c.instance == instance })
	if len(x.clients) < 6 && !taken {
		c := x.add()
		c.instance = instance
		x.subscribe(c)
	}
}

func (x *chaos) changeTopic() {
	name := pick(x.rng, randomTopics)
	t, exists := x.topics[name]
	switch n := x.rng.IntN(4); {
	case !exists || n == 0:
		x.create(name, 1+x.rng.IntN(6))
		return
	case n == 1:
		t = Topic{}
	case n == 2:
		t.Partitions++
	default:
		t.Era = max(t.Era, restoredEra) + 1e9
	}
	x.setTopic(name, t)
}

func (x *chaos) sendHeartbeat(c *client) {
	h := x.request(c)
	if h.Epoch != JoinEpoch && x.rng.IntN(4) == 0 {
		x.delayed = append(x.delayed, h)
	}
	switch x.rng.IntN(10) {
	case 0: // the response is lost
		x.serve(h)
		c.complete = true
	case 1: // the coordinator fails before it has stored the change
		x.Heartbeat(x.now, h)
		x.failOver()
		c.complete = true
	default:
		x.receive(c, x.serve(h))
	}
}

// deliverCommit checks that a commit never overwrites another member's, or enters another history.
func (x *chaos) deliverCommit(c commit) {
	t, exists := x.topics[c.partition.Topic]
	if !exists || x.mayCommit(c.who) != errcode.None {
		return
	}
	if x.takes[c.partition] != c.takes || c.history.EndedBy(t.History) {
		x.t.Fatalf("the commit %+v is accepted after a change of the partition's owner or history", c)
	}
}

func (x *chaos) step() {
	n := x.rng.IntN(100)
	switch {
	case n < 6 || len(x.clients) == 0:
		x.startClient()
	case n < 9:
		x.changeTopic()
	case n < 12:
		x.failOver()
	case n < 16:
		x.sleep(time.Duration(x.rng.IntN(15)) * time.Second)
	case n < 22 && len(x.delayed) > 0:
		x.serve(pick(x.rng, x.delayed[max(0, len(x.delayed)-8):]))
	case n < 32 && len(x.commits) > 0:
		x.deliverCommit(pick(x.rng, x.commits[max(0, len(x.commits)-8):]))
	default:
		x.stepClient(pick(x.rng, x.clients))
	}
}

func (x *chaos) stepClient(c *client) {
	switch n := x.rng.IntN(100); {
	case n < 1:
		x.crash(c)
	case n < 5:
		x.stop(c, pick(x.rng, []int32{LeaveEpoch, AwayEpoch}))
	case n < 8:
		x.subscribe(c)
	case n < 25:
		c.release()
	case n < 35 && len(c.consuming) > 0:
		p := pick(x.rng, c.partitions())
		x.commits = append(x.commits, commit{c.identity(), p, c.consuming[p], x.takes[p]})
	default:
		x.sendHeartbeat(c)
	}
}

// The checks during the run are in world.take and chaos.deliverCommit.
func TestPartitionNeverHasTwoOwners(t *testing.T) {
	for seed := range uint64(120) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			x := &chaos{world: newWorld(t), rng: rand.New(rand.NewPCG(seed, 0))}
			for range 400 {
				x.step()
			}
			for _, c := range x.clients {
				c.complete = true // a delayed request may have replaced its subscription
			}
			for range 2 { // the sessions of the absent members end
				x.round()
				x.sleep(session / 2)
			}
			x.settle()
			x.expectAllConsumed()
		})
	}
}

func (w *world) expectAllConsumed() {
	want, got := map[Partition]group.History{}, map[Partition]group.History{}
	for _, c := range w.clients {
		maps.Copy(got, c.consuming)
		regex := regexp.MustCompile("^(" + c.regex + ")$")
		for name, t := range w.topics {
			for index := range int32(t.Partitions) {
				if slices.Contains(c.names, name) || regex.MatchString(name) {
					want[Partition{Topic: name, Index: index}] = t.History
				}
			}
		}
	}
	if !maps.Equal(got, want) {
		w.t.Fatalf("the clients consume %v, want %v", got, want)
	}
}

func TestJoinOrLeaveMovesOnlyItsShare(t *testing.T) {
	for seed := range uint64(40) {
		rng, w := rand.New(rand.NewPCG(seed, 0)), newWorld(t)
		total := 0
		for _, name := range randomTopics {
			w.create(name, 1+rng.IntN(20))
			total += w.topics[name].Partitions
		}
		for range 25 {
			owners, epochs := maps.Clone(w.takenBy), map[*client]int32{}
			for _, c := range w.clients {
				epochs[c] = c.epoch
			}
			var subject *client
			if len(w.clients) > 1 && rng.IntN(3) == 0 {
				subject = pick(rng, w.clients)
				w.stop(subject, LeaveEpoch)
			} else {
				subject = w.add(randomTopics...)
				w.beat(subject)
			}
			for range 2 { // heartbeats are enough
				if rng.IntN(3) == 0 {
					w.failOver()
				}
				w.round()
			}
			w.expectAllConsumed()
			for p, owner := range w.takenBy {
				if owner != owners[p] {
					delete(epochs, owner)
					delete(epochs, owners[p])
					if owner != subject && owners[p] != subject {
						t.Fatalf("seed %d: %v has moved between two other members", seed, p)
					}
				}
			}
			for _, c := range w.clients {
				if extra := len(c.consuming) - total/len(w.clients); extra < 0 || extra > 1 {
					t.Fatalf("seed %d: one of %d members has %d of %d partitions", seed, len(w.clients), len(c.consuming), total)
				}
				if before, unaffected := epochs[c]; unaffected && c.epoch != before {
					t.Fatalf("seed %d: a member that kept its partitions has a new epoch", seed)
				}
			}
		}
	}
}
