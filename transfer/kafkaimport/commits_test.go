// SPDX-License-Identifier: Apache-2.0

package kafkaimport_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/importapi"
	"margay.dev/transfer/kafkaimport"
)

// lateCommit is an OffsetCommit request that stays in the network after its sender has died.
type lateCommit struct {
	conn    net.Conn
	request []byte
}

// delayingConn hands its first OffsetCommit request to late instead of sending it, and then stays open.
type delayingConn struct {
	net.Conn
	late    chan<- lateCommit
	delayed atomic.Bool
}

func (c *delayingConn) Write(request []byte) (int, error) {
	if c.delayed.Load() { // a later request cannot overtake the commit
		return len(request), nil
	}
	if binary.BigEndian.Uint16(request[4:]) != uint16(kmsg.OffsetCommit) {
		return c.Conn.Write(request)
	}
	c.delayed.Store(true)
	c.late <- lateCommit{c.Conn, bytes.Clone(request)}
	return len(request), nil
}

func (c *delayingConn) Close() error {
	if c.delayed.Load() {
		return c.SetReadDeadline(time.Now())
	}
	return c.Conn.Close()
}

// delayCommit runs a command until it commits in Margay, and kills it there.
func (r *rig) delayCommit(command func(context.Context, *kafkaimport.Importer)) lateCommit {
	late := make(chan lateCommit, 1)
	cfg := r.config()
	cfg.Target.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := r.b.Network.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &delayingConn{Conn: conn, late: late}, nil
	}
	im := got(kafkaimport.Open(cfg))(r.t)
	defer im.Close()
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	running.Go(func() { command(ctx, im) })
	select {
	case commit := <-late:
		time.Sleep(100 * time.Millisecond) // the command reads the responses to its earlier requests
		return commit
	case <-ctx.Done():
		r.t.Fatal("the command has not committed")
		return lateCommit{}
	}
}

// arrive delivers the request, and returns its error code.
func (c lateCommit) arrive(t *testing.T) int16 {
	t.Helper()
	defer c.conn.Close()
	time.Sleep(time.Millisecond) // the killed client's goroutines outlive its Close, and set deadlines
	noError(t, c.conn.SetDeadline(time.Now().Add(time.Minute)))
	got(c.conn.Write(c.request))(t)
	var size uint32
	noError(t, binary.Read(c.conn, binary.BigEndian, &size))
	frame := make([]byte, size)
	got(io.ReadFull(c.conn, frame))(t)
	response := kmsg.OffsetCommitResponse{Version: 9}
	noError(t, response.ReadFrom(frame[5:])) // after the correlation id and the header's tags
	return response.Topics[0].Partitions[0].ErrorCode
}

func TestDelayedCommitOverwritesNothing(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		move := func(force bool) {
			same(r.t, got(r.importer().Move(r.t.Context(), only("g"), force))(r.t), "[{g 1 false }]")
		}
		r.source.produce("t", "a", "b", "c", "d")
		r.source.commit("g", "t", 1)
		noError(r.t, r.copyOnce("t"))

		// The move writes the very offset that the background copy has read, so no comparison of values would do.
		background := r.delayCommit(func(ctx context.Context, im *kafkaimport.Importer) {
			var committing sync.WaitGroup
			defer committing.Wait()
			committing.Go(func() {
				time.Sleep(4 * time.Second) // after the run's first look at the group
				r.source.commit("g", "t", 3)
			})
			im.NewRun(kafkaimport.RunOptions{Topics: only("t")}).Copy(ctx)
		})
		r.source.commit("g", "t", 1)
		move(false)
		same(r.t, background.arrive(r.t), importapi.CodeOtherVersion)
		same(r.t, r.target.committed("g", "t"), "at 1")

		r.source.commit("g", "t", 2)
		killedMove := r.delayCommit(func(ctx context.Context, im *kafkaimport.Importer) { im.Move(ctx, only("g"), true) })
		move(true)
		r.target.commit("g", "t", 4)
		same(r.t, killedMove.arrive(r.t), importapi.CodeOtherVersion)
		same(r.t, r.target.committed("g", "t"), "at 4")
	}, kfake.SeedTopics(1, "t"))
}

func TestMoveFindsAnOffsetThatTheSourceHasDeleted(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		for _, topic := range []string{"kept", "reset"} {
			r.source.produce(topic, "a")
			r.source.commit("g", topic, 1)
		}
		noError(r.t, r.copyOnce("*"))
		deleted := kmsg.OffsetDeleteRequestTopic{Topic: "reset", Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}
		got((&kmsg.OffsetDeleteRequest{Group: "g", Topics: []kmsg.OffsetDeleteRequestTopic{deleted}}).RequestWith(r.t.Context(), r.source.admin))(r.t)

		contains(r.t, got(r.importer().Move(r.t.Context(), only("g"), false))(r.t), "reset/0 in Margay, and none in the source")
		same(r.t, got(r.importer().Move(r.t.Context(), only("g"), true))(r.t), "[{g 2 false }]")
		member := r.target.client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("kept", "reset"))
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
		defer cancel()
		read := member.PollFetches(ctx).Records()
		if len(read) != 1 || read[0].Topic != "reset" {
			r.t.Errorf("the group reads %v", read)
		}
	}, kfake.SeedTopics(1, "kept", "reset"))
}

// The requests that describe consumer groups report a group of Kafka Streams' own protocol as absent.
func TestGroupOfAnotherProtocolHasMembers(t *testing.T) {
	simulate(t, 1, 1, func(r *rig) {
		r.source.commit("g", "t", 0)
		noError(r.t, r.copyOnce("t"))
		var stopped atomic.Bool
		r.fake.ControlKey(kmsg.ListGroups.Int16(), func(request kmsg.Request) (kmsg.Response, error, bool) {
			r.fake.KeepControl()
			response := request.ResponseKind().(*kmsg.ListGroupsResponse)
			response.Groups = []kmsg.ListGroupsResponseGroup{{Group: "g", GroupType: "streams", GroupState: "Stable"}}
			if stopped.Load() {
				response.Groups[0].GroupState = "Empty"
			}
			return response, nil, true
		})
		contains(r.t, got(r.importer(impatient).Move(r.t.Context(), only("g"), false))(r.t), "member in the source")
		contains(r.t, got(r.importer(impatient).Finish(r.t.Context(), only("t")))(r.t), "group g has members in the source")
		stopped.Store(true)
		same(r.t, got(r.importer().Move(r.t.Context(), only("g"), false))(r.t), "[{g 1 false }]")
	}, kfake.SeedTopics(1, "t"))
}
