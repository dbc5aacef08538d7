// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/cluster/tests/explore"
	"margay.dev/controlplane/election"
	"margay.dev/internal/brokerapi"
)

// storedShard is a shard with an appointed replica set, as the catalog and the brokers have stored it.
type storedShard struct {
	leader     string
	generation uint64
	set        brokerapi.Replication
	logs       [most]string // one digit for the generation of each batch
	committed  string
	promised   [most]uint64
	wiped      string // a broker whose directory the catalog knows to be new
	replaced   string // a broker whose directory was replaced after its last registration
}

func nodes(names string) []string { return strings.Split(names, "") }

var (
	abc        = nodes("abc")
	replacingC = &brokerapi.Move{From: abc, To: nodes("abd")}
	// The last committed batch is on a bare majority, and a has another one after it.
	bareMajority = [most]string{"1222", "122", "1"}
	movedAway    = storedShard{
		leader: "c", generation: 3, set: brokerapi.Replication{Members: nodes("cde"), Version: 6, Retired: nodes("ab")},
		logs: [most]string{"12", "12", "1233", "1233", "123"}, committed: "1233",
	}
)

var storedShards = map[string]storedShard{
	"serving": {leader: "a", generation: 2, set: brokerapi.Replication{Members: abc}, logs: bareMajority, committed: "122"},
	"open election": {
		generation: 3, set: brokerapi.Replication{Members: abc, Successor: "c"}, logs: bareMajority, committed: "122", promised: [most]uint64{1: 3},
	},
	"named leader has yet to begin": {
		leader: "b", generation: 3, set: brokerapi.Replication{Members: abc, LeaderStart: "1", Elected: brokerapi.Position{Generation: 2, Length: 3}},
		logs: bareMajority, committed: "122", promised: [most]uint64{1: 3, 2: 3},
	},
	"longest log has diverged": {
		generation: 4, set: brokerapi.Replication{Members: abc}, logs: [most]string{"12222", "123", "123"}, committed: "123",
	},
	"promises above the catalog": {
		leader: "a", generation: 2, set: brokerapi.Replication{Members: abc},
		logs: [most]string{"122", "1227", "1227"}, committed: "1227", promised: [most]uint64{1: 9, 2: 7},
	},
	"learner": {
		leader: "a", generation: 2, set: brokerapi.Replication{Members: abc, Learner: "d", Version: 1, Move: replacingC},
		logs: [most]string{"1222", "122", "1", "1222"}, committed: "122",
	},
	"added member is not adopted": {
		leader: "a", generation: 2, set: brokerapi.Replication{Members: nodes("abcd"), Version: 2, Changing: true, Move: replacingC},
		logs: [most]string{"1222", "122", "1", "12"}, committed: "122",
	},
	"removed member is not adopted": {
		generation: 3, set: brokerapi.Replication{Members: nodes("abd"), Version: 3, Changing: true, Retired: nodes("c"), Move: replacingC},
		logs: [most]string{"1222", "122", "122", "1"}, committed: "122",
	},
	"shrunk to the leader": {
		leader: "a", generation: 2, set: brokerapi.Replication{Members: nodes("a"), Version: 2, Changing: true, Retired: nodes("bc")},
		logs: bareMajority, committed: "122",
	},
	"only copy begins to move": {
		generation: 3, set: brokerapi.Replication{Members: nodes("a"), Move: &brokerapi.Move{From: nodes("a"), To: nodes("b")}},
		logs: [most]string{"122"}, committed: "122",
	},
	"moved away": movedAway,
	"lost member": {
		leader: "a", generation: 2, set: brokerapi.Replication{Members: abc, Lost: nodes("b"), Abandoned: nodes("b")},
		logs: [most]string{"122", "", "1"}, committed: "122", wiped: "b",
	},
	"member wiped since": {
		leader: "a", generation: 2, set: brokerapi.Replication{Members: abc}, logs: [most]string{"122", "", "1"}, committed: "122", replaced: "b",
	},
	"forced": {
		generation: 3, logs: bareMajority, committed: "1",
		set: brokerapi.Replication{Members: nodes("c"), Version: 1, Changing: true, Forced: true, Retired: nodes("ab"), Abandoned: nodes("ab")},
	},
}

// firstSet is the assignment that every broker has saved. It is the oldest that the shard has had.
var firstSet = brokerapi.Assignment{Leader: "a", Generation: 1, Replication: &brokerapi.Replication{Members: abc}}

func entriesOf(log string) (entries []entry) {
	for _, digit := range log {
		entries = append(entries, entry{generation: uint16(digit - '0')})
	}
	return entries
}

// start returns the shard once the catalog has converted it. No broker has heard of that.
func (s storedShard) start(left allowance) *electorate {
	w := &electorate{size: most, left: left, now: time.Hour}
	for _, e := range entriesOf(s.committed) {
		w.committed = append(w.committed, commit{e, uint64(e.generation)})
	}
	for n, name := range brokerNames {
		x := &w.brokers[n]
		x.disk = disk{entries: entriesOf(s.logs[n]), flushed: uint64(len(s.logs[n])), promised: s.promised[n]}
		x.incarnation.Disk, x.catalog, x.harmed = name, firstSet, name == s.wiped || name == s.replaced
		for _, e := range x.disk.entries {
			w.led = append(w.led, uint64(e.generation))
		}
		w.saveCatalog(n)
	}
	w.store(w.convert(brokerapi.Assignment{Leader: s.leader, Generation: s.generation, Replication: &s.set}))
	if s.replaced != "" {
		w.brokers[brokerIndex(s.replaced)].incarnation.Disk += "'"
	}
	for n := range w.size {
		w.restart(n)
	}
	return w
}

func (w *electorate) convert(a brokerapi.Assignment) brokerapi.Assignment {
	var registered []brokerapi.Node
	for n, name := range brokerNames {
		registered = append(registered, brokerapi.Node{ID: name, Incarnation: w.brokers[n].incarnation})
	}
	a, _ = election.NewView(registered, nil).Convert(a)
	return a
}

// TestConvertedShardKeepsItsCommits holds the first election in each division of the network. One broker has
// read the catalog, or all have.
func TestConvertedShardKeepsItsCommits(t *testing.T) {
	for name, s := range storedShards {
		t.Run(name, func(t *testing.T) {
			for _, informed := range append(slices.Clone(brokerNames), "abcde") {
				for side := range 1 << (most - 1) {
					w := s.start(allow(allowance{}, electOn))
					w.divide(uint8(side))
					for _, node := range nodes(informed) {
						w.readCatalog(brokerIndex(node))
					}
					if err := w.electAndFinish(side); err != nil {
						t.Fatalf("%s informed, side %v: %v", informed, brokersIn(side), err)
					}
				}
			}
		})
	}
}

// electAndFinish returns the violation with which the model would panic.
func (w *electorate) electAndFinish(side int) (err error) {
	defer func() {
		if violation := recover(); violation != nil {
			err = fmt.Errorf("%v", violation)
		}
	}()
	w.Apply(step{kind: electOn, arg: side})
	return errors.Join(w.Check(), w.Finish())
}

// TestWalksFromConvertedShards lets the brokers learn of the conversion one by one, and forget it in a power cut.
func TestWalksFromConvertedShards(t *testing.T) {
	for name, s := range storedShards {
		t.Run(name, func(t *testing.T) {
			a := allow(allowance{publish: 3, electOn: 3, campaignOn: 1, revertCatalog: 2, startMove: 1},
				inquire, deliverAll, passTime, reconnect, removeCopy)
			if s.wiped+s.replaced != "" { // a shrinking set could be left without a majority
				a[startMove] = 0
			}
			start := func() byKind { return byKind{s.start(a)} }
			o := explore.Options{States: 1000 + bound()/4, Depth: 30, Finish: 1}
			reportSteps(t, explore.Walk(start, rand.New(rand.NewPCG(1, 2)), o))
		})
	}
}

// TestConvertedSnapshotsElectInAReplacedSet shows why a broker waits instead of converting its own catalog.
func TestConvertedSnapshotsElectInAReplacedSet(t *testing.T) {
	for _, converts := range []bool{false, true} {
		start := func() *electorate {
			w := movedAway.start(allowance{electOn: 1})
			for n, name := range brokerNames {
				if converts && slices.Contains(movedAway.set.Retired, name) {
					w.brokers[n].catalog = w.convert(firstSet)
					w.restart(n)
				}
			}
			return w
		}
		r := explore.Run(start, explore.Options{States: 100})
		if lost := r.Violation != nil && strings.Contains(r.Violation.Err.Error(), "S2"); lost != converts {
			t.Errorf("brokers convert: %t; violation: %v", converts, r.Violation)
		}
	}
}
