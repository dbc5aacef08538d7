// SPDX-License-Identifier: Apache-2.0

package kafkaimport_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"margay.dev/transfer/kafkaimport"
)

// operator repeats, reorders and kills the commands for two topics, between changes of both sides. One topic has a
// size limit, and the other is compacted. Each has one partition, and an idle group of the same name.
//
// The promise: whenever all commands succeed for a topic, Margay has every record that the source has, and no
// group that has moved skips one. If nothing has harmed a topic, its commands do succeed.
type operator struct {
	app *application
	*rig
	rng    *rand.Rand
	im     *kafkaimport.Importer
	groups []string // the arguments of move

	positions      map[string]int64 // where each group that has moved must resume in Margay
	mayBeFinished  map[string]bool
	harmed         map[string]bool // the topics that may differ from the source
	throttledUntil atomic.Int64    // Unix nanoseconds
}

const sized, keyed = "sized", "keyed"

func newOperator(a *application) *operator {
	o := &operator{
		app: a, rig: a.rig, rng: a.b.Rand("operator"), groups: []string{sized, keyed},
		im:        a.rig.importer(func(c *kafkaimport.Config) { c.Patience = 8 * time.Second }),
		positions: map[string]int64{}, mayBeFinished: map[string]bool{}, harmed: map[string]bool{},
	}
	noError(o.t, o.fake.CreateTopic(sized, 1, sizeLimited()))
	noError(o.t, o.fake.CreateTopic(keyed, 1, map[string]string{"cleanup.policy": "compact", "delete.retention.ms": "1000"}))
	o.source.produceBulky(sized)
	o.source.produce(keyed, "a", "b", "c", "d", "e", "f", "a")
	o.source.commit(sized, sized, 1)
	o.source.commit(keyed, keyed, 1)
	o.throttle(time.Second, func() bool { return time.Now().UnixNano() < o.throttledUntil.Load() })
	return o
}

func (o *operator) awaitCopies() {
	for _, topic := range []string{sized, keyed} {
		o.awaitEnd(topic, o.source.end(topic, 0))
	}
}

// act takes n random steps.
func (o *operator) act(n int) {
	for range n {
		topic := []string{sized, keyed}[o.rng.IntN(2)]
		if o.rng.IntN(2) == 0 {
			o.change(topic)
		} else {
			o.command(topic)
		}
	}
	o.throttledUntil.Store(0) // the application's consumer has no quota
}

// change changes a topic or its group.
func (o *operator) change(topic string) {
	switch kind := o.rng.IntN(12); {
	case kind < 3:
		o.source.produce(topic, fmt.Sprint("k", o.rng.IntN(4)))
		o.harmed[topic] = o.harmed[topic] || o.mayBeFinished[topic]
	case kind < 7: // after a move, that is a mistaken reset or a forgotten consumer
		o.source.commit(topic, topic, o.source.end(topic, 0))
	case kind < 10:
		if position, moved := o.positions[topic]; moved && position < o.target.end(topic, 0) {
			o.positions[topic]++
			o.target.commit(topic, topic, position+1)
		}
	case topic == keyed:
		o.expireTombstone()
	case kind == 11 && !o.mayBeFinished[topic] && o.target.end(topic, 0) > 0:
		o.target.trim(topic, 1+o.rng.Int64N(2000))
		o.harmed[topic] = true
	}
}

// expireTombstone deletes a key while the importer is down, for so long that the source removes the tombstone.
func (o *operator) expireTombstone() {
	restart := o.app.fault(0)
	defer restart()
	noError(o.t, o.source.admin.ProduceSync(o.t.Context(), &kgo.Record{Topic: keyed, Key: []byte{'a' + byte(o.rng.IntN(12))}}).FirstErr())
	o.source.produce(keyed, "y", "z")
	for range 2 {
		time.Sleep(2 * time.Second)
		o.fake.Compact()
	}
	o.harmed[keyed] = true
}

// command runs any command. It may be throttled or killed, and may fail.
func (o *operator) command(topic string) {
	limit := time.Hour
	if o.rng.IntN(4) == 0 {
		limit = time.Duration(o.rng.IntN(12_000)) * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(o.t.Context(), limit)
	defer cancel()
	o.mayThrottle()
	switch kind := o.rng.IntN(10); {
	case kind < 5:
		o.moveGroups(ctx, o.groups[o.rng.IntN(len(o.groups))])
	case kind < 7:
		o.mayBeFinished[topic] = true
		o.im.Finish(ctx, only(topic))
	case kind < 8:
		o.im.NewRun(kafkaimport.RunOptions{Topics: only(topic), Once: true}).Copy(ctx)
	case kind < 9:
		o.im.Status(ctx, only(topic))
	default:
		o.im.Verify(ctx, only(topic), new(atomic.Int64))
	}
}

func (o *operator) mayThrottle() {
	if o.rng.IntN(4) == 0 {
		o.throttledUntil.Store(time.Now().Add(time.Duration(o.rng.IntN(12)) * time.Second).UnixNano())
	}
}

// moveGroups notes the position of each group when it is first reported as moved. It returns the failures.
func (o *operator) moveGroups(ctx context.Context, pattern string) (problems string) {
	all, err := o.im.Move(ctx, only(pattern), pattern == "billing" && o.rng.IntN(2) == 0)
	for _, m := range all {
		problems += m.Problem
		if _, known := o.positions[m.Group]; known || m.Problem != "" || m.Group == "billing" {
			continue
		}
		// A killed move or a cut-over may have come first, and the source's commits only rise.
		position, inSource := o.target.position(m.Group), o.source.position(m.Group)
		if position > inSource || (position < inSource && !m.Already) {
			o.t.Errorf("group %s has moved from offset %d to %d", m.Group, inSource, position)
		}
		o.positions[m.Group] = position
	}
	return problems + textOf(err)
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// position returns the offset of a group in the topic of the same name.
func (s side) position(name string) int64 {
	offset, _ := strconv.ParseInt(strings.TrimPrefix(s.committed(name, name), "at "), 10, 64)
	return offset
}

// checkPromise runs all commands in the guide's order, and compares the two sides of each topic for which they
// succeed.
func (o *operator) checkPromise() {
	o.im = o.importer()
	var complete []string
	for _, topic := range []string{sized, keyed} {
		o.mayThrottle()
		problems := o.runAll(topic)
		if problems == "" {
			complete = append(complete, topic)
		} else if !o.harmed[topic] {
			o.t.Errorf("%s: %s", topic, problems)
		}
	}
	o.throttledUntil.Store(0)
	time.Sleep(40 * time.Second) // the retention applies
	for _, topic := range complete {
		inSource, inMargay := o.source.contents(topic), o.target.contents(topic)
		if !maps.Equal(inSource, inMargay) {
			o.t.Errorf("%s: all commands have succeeded, and Margay's %d records are not the source's %d", topic, len(inMargay), len(inSource))
		}
	}
	for group, position := range o.positions {
		same(o.t, fmt.Sprint(group, " at ", o.target.position(group)), fmt.Sprint(group, " at ", position))
	}
}

// runAll returns the failures of a topic's commands. It leaves out verify, which an operator may forget.
func (o *operator) runAll(topic string) (problems string) {
	ctx := o.t.Context()
	problems += o.moveGroups(ctx, topic)
	finished, err := o.im.Finish(ctx, only(topic))
	for _, f := range finished {
		problems += f.Problem
	}
	problems += textOf(err)
	status, err := o.im.Status(ctx, only(topic))
	for _, t := range slices.Concat(status.Topics, status.Finished) {
		problems += t.Problem
	}
	return problems + textOf(err)
}

// contents returns the values in a topic of the operator: by key if it is compacted, and otherwise by offset.
func (s side) contents(topic string) map[string]string {
	all := map[string]string{}
	// The last offset may be that of a marker, so the end of the records shows only as a pause.
	c := s.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}))
	defer c.Close()
	for {
		ctx, cancel := context.WithTimeout(s.t.Context(), 3*time.Second)
		records := c.PollFetches(ctx).Records()
		cancel()
		if len(records) == 0 {
			return all
		}
		for _, r := range records {
			switch {
			case topic != keyed:
				all[fmt.Sprint(r.Offset)] = string(r.Value)
			case r.Value == nil:
				delete(all, string(r.Key))
			default:
				all[string(r.Key)] = fmt.Sprintf("%d:%s", r.Offset, r.Value)
			}
		}
	}
}
