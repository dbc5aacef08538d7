// SPDX-License-Identifier: Apache-2.0

package kafkaimport_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/transfer/kafkaimport"
)

// throttle makes the source respond to a fetch as Kafka does under a quota, if exceeded returns true.
func (r *rig) throttle(pause time.Duration, exceeded func() bool) {
	r.fake.ControlKey(kmsg.Fetch.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		if !exceeded() {
			return nil, nil, false
		}
		r.fake.KeepControl()
		response := request.ResponseKind().(*kmsg.FetchResponse)
		response.ThrottleMillis = int32(pause.Milliseconds())
		return response, nil, true
	})
}

// listGroups makes the source list the given groups, and no others.
func (r *rig) listGroups(names func() []string) {
	r.fake.ControlKey(kmsg.ListGroups.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
		r.fake.KeepControl()
		response := request.ResponseKind().(*kmsg.ListGroupsResponse)
		for _, name := range names() {
			response.Groups = append(response.Groups, kmsg.ListGroupsResponseGroup{Group: name})
		}
		return response, nil, true
	})
}

func TestCommandsWaitForAQuota(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.produce("t", "a", "b")
		noError(r.t, r.copyOnce("t"))
		var until atomic.Int64
		exceedFor := func(d time.Duration) { until.Store(time.Now().Add(d).UnixNano()) }
		r.throttle(5*time.Second, func() bool { return time.Now().UnixNano() < until.Load() })

		exceedFor(time.Hour)
		_, err := r.importer().Verify(r.t.Context(), only("t"), new(atomic.Int64))
		contains(r.t, err, "quota")

		exceedFor(90 * time.Second)
		same(r.t, r.verify("t").Records, 2)
		exceedFor(90 * time.Second)
		same(r.t, r.finish("t"), "")
		same(r.t, r.reported("consumer_byte_rate"), true)
	}, kfake.SeedTopics(1, "t"))
}

func TestGroupsThatTheSourceDoesNotList(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		var listed atomic.Pointer[[]string]
		listed.Store(&[]string{"seen"})
		r.listGroups(func() []string { return *listed.Load() })
		r.source.produce("t", "a", "b", "c")
		for _, group := range []string{"seen", "named", "forgotten"} {
			r.source.commit(group, "t", 1)
		}
		noError(r.t, r.copyOnce("t"))
		listed.Store(new([]string))
		r.source.commit("seen", "t", 2)

		contains(r.t, r.finish("t", impatient), "the offset of group seen in t/0 has not been copied")
		same(r.t, r.move("*"), "{seen 1 false }")
		same(r.t, r.move("named"), "{named 1 false }")
		_, err := r.importer().Move(r.t.Context(), only("misspelled"), false)
		contains(r.t, err, `matches "misspelled"`)
		same(r.t, r.finish("t"), "")
		same(r.t, r.move("forgotten"), "{forgotten 1 false }")
		same(r.t, r.target.committed("forgotten", "t"), "at 1")

		// In Margay, the offsets after the cut-over are those of other records.
		r.source.produce("t", "d")
		r.source.commit("late", "t", 4)
		contains(r.t, r.move("late").Problem, "not copied before the cut-over")
	}, kfake.SeedTopics(1, "t"))
}

func TestGroupsNameSelectsOnlyThatGroup(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produce("t", "a")
		for _, group := range []string{"g[1]", "g1", "g2", "h?", "h1", "*"} {
			r.source.commit(group, "t", 1)
		}
		noError(r.t, r.copyOnce("t"))
		for pattern, want := range map[string]string{"g[1]": "[{g[1] 1 false }]", "h?": "[{h? 1 false }]", "g[2]": "[{g2 1 false }]"} {
			same(r.t, got(r.importer().Move(ctx, only(pattern), false))(r.t), want)
		}
		others := kafkaimport.Selection{Patterns: []string{"*"}, Exclude: []string{"g[1]", "g2", "h?"}}
		same(r.t, got(r.importer().Move(ctx, others, false))(r.t), "[{* 1 false } {g1 1 false } {h1 1 false }]")
	}, kfake.SeedTopics(1, "t"))
}

func TestGroupWithAnEmptyName(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produce("t", "a")
		r.source.commit("g", "t", 1)
		// Kafka has the offsets of such a group, and refuses to describe it in the consumer protocol.
		r.listGroups(func() []string { return []string{"", "g"} })
		r.fake.Control(func(request kmsg.Request) (kmsg.Response, error, bool) {
			switch request := request.(type) {
			case *kmsg.OffsetFetchRequest:
				if request.Groups[0].Group == "" {
					r.fake.KeepControl()
					topic := kmsg.OffsetFetchResponseGroupTopic{Topic: "t", Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{{Offset: 1}}}
					groups := []kmsg.OffsetFetchResponseGroup{{Topics: []kmsg.OffsetFetchResponseGroupTopic{topic}}}
					return &kmsg.OffsetFetchResponse{Version: request.Version, Groups: groups}, nil, true
				}
			case *kmsg.ConsumerGroupDescribeRequest:
				if slices.Contains(request.Groups, "") {
					r.fake.KeepControl()
					groups := []kmsg.ConsumerGroupDescribeResponseGroup{{ErrorCode: kerr.InvalidGroupID.Code}}
					return &kmsg.ConsumerGroupDescribeResponse{Version: request.Version, Groups: groups}, nil, true
				}
			}
			return nil, nil, false
		})
		const refused = `Margay refuses the name of group ""`
		got(r.importer().Plan(ctx, kafkaimport.RunOptions{Topics: only("t")}))(r.t)
		same(r.t, r.reported(refused), true)
		noError(r.t, r.copyOnce("t"))
		contains(r.t, got(r.importer().Status(ctx, only()))(r.t), refused)
		same(r.t, got(r.importer().Move(ctx, only("*"), false))(r.t), "[{g 1 false }]")
		contains(r.t, r.finish("t"), `--ignore-group ""`)
		same(r.t, r.finish("t", func(c *kafkaimport.Config) { c.IgnoreGroups = []string{""} }), "")
	}, kfake.SeedTopics(1, "t"))
}

func TestCommitAfterTheEnd(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		ctx := r.t.Context()
		r.source.produce("t", "a", "b")
		r.source.commit("g", "t", 9)
		r.start("t")
		r.awaitEnd("t", 2)
		const after = "offset 9 in t/0 is after the source's end, 2"
		contains(r.t, got(r.importer().Status(ctx, only()))(r.t), after)
		contains(r.t, r.finish("t", impatient), after)
		contains(r.t, r.move("g").Problem, after)
		same(r.t, got(r.importer().Move(ctx, only("g"), true))(r.t), "[{g 1 false }]")

		r.source.produce("t", "c")
		r.awaitEnd("t", 3)
		same(r.t, got(r.importer().Move(ctx, only("g"), true))(r.t), "[{g 0 true }]")
		same(r.t, r.finish("t"), "")
		request := &kmsg.OffsetFetchRequest{Group: "g", Topics: []kmsg.OffsetFetchRequestTopic{{Topic: "t", Partitions: []int32{0}}}}
		same(r.t, got(request.RequestWith(ctx, r.target.admin))(r.t).Topics[0].Partitions[0].Offset, 2)
	}, kfake.SeedTopics(1, "t"))
}
