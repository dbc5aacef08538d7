// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/token"
)

// scheduleWithin limits the wait for a shard, in case its disk hangs.
const scheduleWithin = 30 * time.Second

// mayUseSchedule checks the grant to publish a schedule's messages, whose key is its name.
func (l *lane) mayUseSchedule(claims *token.Claims, rl *router.Log, found bool, name string) error {
	if found && claims.AllowsKey(token.Publish, rl.Name, []byte(name)) {
		return nil
	}
	if _, err := l.grantedOf(claims, rl, found, token.Publish, token.Publish); err != nil {
		return err
	}
	return code.New(code.PermissionDenied, "the token does not grant publishing the key %q to %s, and a schedule's name is the key of its messages", name, rl.Name)
}

// denyScheduleChange returns nil if a client that may use a schedule may also change it. Publish is not
// enough: a schedule outlives the client's key, and may be another application's.
func denyScheduleChange(claims *token.Claims, rl *router.Log) *code.Error {
	if claims.Allows(token.Manage, rl.Name) {
		return nil
	}
	return code.New(code.PermissionDenied, "creating, changing or deleting a schedule needs manage on %s in addition to publish: "+
		"grant that, or make the change with a key that has both", rl.Name)
}

// mayReadSchedule reports whether a client can read the messages of a schedule. The grants to publish and
// to manage do not allow that.
func mayReadSchedule(claims *token.Claims, rl *router.Log, name string) bool {
	return claims.Allows(token.Consume, rl.Name) || claims.AllowsKey(token.Subscribe, rl.Name, []byte(name))
}

func scheduleInfo(x *shard.ScheduleInfo, readable bool) wire.ScheduleInfo {
	info := wire.ScheduleInfo{
		Name: x.Name, Paused: x.Paused, Next: x.Next, Last: x.Last, Ticks: x.Ticks, Problem: x.Problem, Settings: x.Settings,
	}
	if !readable {
		info.Withheld = true
		info.Settings.Value, info.Settings.Headers = nil, nil
	}
	return info
}

// scheduleCommand passes a command to its shard, and responds once it is committed.
func (l *lane) scheduleCommand(ctx context.Context, f *wire.ScheduleCommand) (wire.Frame, error) {
	m, claims := l.conn.srv.cfg.Table.Load(), l.conn.claims.Load()
	rl, found := m.ByID(router.LogID(f.Log))
	if err := l.mayUseSchedule(claims, rl, found, f.Name); err != nil {
		return nil, err
	}
	denial := denyScheduleChange(claims, rl)
	// Only the shard knows whether settings differ from the stored ones.
	if denial != nil && f.Op != wire.ScheduleRun && !f.Op.HasSettings() {
		return nil, denial
	}
	if err := l.checkScheduleCommand(rl, f); err != nil {
		return nil, err
	}
	if err := l.conn.srv.cfg.Memory.AdmitPublish(); err != nil && f.Op.HasSettings() {
		return nil, err
	}
	s, refused := l.led(m, f.Log, f.Shard)
	if refused != nil {
		return nil, refused
	}
	ctx, cancel := context.WithTimeout(ctx, scheduleWithin)
	defer cancel()
	ev := &shard.ChangeSchedule{
		Op: shard.ScheduleOp(f.Op), Name: f.Name, Settings: f.Settings, Request: f.ID, Keep: f.Keep, Limits: l.conn.srv.cfg.Batch,
		Denial: denial,
	}
	for ev.Producer == 0 {
		var b [8]byte
		_, _ = rand.Read(b[:]) // never fails
		ev.Producer = binary.LittleEndian.Uint64(b[:])
	}
	finish := l.recordScheduleCommand(f)
	a, err := s.Do(ctx, func(to any) shard.Event {
		ev.To = to
		return ev
	})
	finish(err)
	if err != nil {
		return nil, err
	}
	done := &ev.Done
	// A client may see what it has just sent. The schedule can have other contents if a create omits the
	// headers, if an update keeps some, or if the command is a repeat.
	sent := f.Op.HasSettings() && shard.SameScheduleContents(&done.Schedule.Settings, &f.Settings)
	info := scheduleInfo(&done.Schedule, sent || mayReadSchedule(claims, rl, f.Name))
	return &wire.ScheduleDone{Created: done.Created, Changed: done.Changed, Offset: a.Ack.BaseOffset, Schedule: info}, nil
}

func (l *lane) checkScheduleCommand(rl *router.Log, f *wire.ScheduleCommand) *code.Error {
	// A schedule never moves, so added shards do not count.
	original := *infoOf(rl)
	original.Shards = cmp.Or(original.FirstShards, original.Shards)
	home := homeIn(&original)([]byte(f.Name))
	switch {
	case f.ID == [16]byte{}:
		return code.New(code.BadRequest, "a schedule command requires a random, nonzero request id")
	case f.Shard != home: // two shards could otherwise each have a schedule of this name
		return code.New(code.BadRequest, "schedule %q belongs to shard %d, not %d", f.Name, home, f.Shard)
	case f.Keep != 0 && f.Op != wire.ScheduleUpdate:
		return code.New(code.BadRequest, "only an update can keep some of a schedule's settings")
	case f.Op.HasSettings():
		return shard.CheckScheduleMessage(f.Name, &f.Settings, l.conn.srv.cfg.Batch)
	}
	return nil
}

// scheduleQuery lists a shard's schedules. A consumer or a manager sees all. A publisher sees
// those that it may run.
func (l *lane) scheduleQuery(ctx context.Context, f *wire.ScheduleQuery) (wire.Frame, error) {
	m, claims := l.conn.srv.cfg.Table.Load(), l.conn.claims.Load()
	rl, found := m.ByID(router.LogID(f.Log))
	ev := &shard.ListSchedules{Name: f.Name, After: f.After, Limit: int(min(f.Limit, shard.MaxSchedules))}
	var err error
	switch {
	case found && (claims.Allows(token.Consume, rl.Name) || claims.Allows(token.Manage, rl.Name)):
	case f.Name != "":
		err = l.mayUseSchedule(claims, rl, found, f.Name)
	default:
		_, err = l.grantedOf(claims, rl, found, token.Publish, token.Publish)
		rules := claims.Rules(token.Publish)
		ev.Visible = func(name string) bool { return rules.AllowsKey(rl.Name, []byte(name)) }
	}
	if err != nil {
		return nil, err
	}
	s, refused := l.led(m, f.Log, f.Shard)
	if refused != nil {
		return nil, refused
	}
	ctx, cancel := context.WithTimeout(ctx, scheduleWithin)
	defer cancel()
	if !l.acquireReadPermit(ctx) {
		return nil, code.New(code.Overloaded, "the connection has too many large reads in progress").Retry(time.Second)
	}
	defer l.releaseReadPermit()
	return frameOrNil(metered(l, s, func() (*wire.Schedules, error) {
		_, err := s.Do(ctx, func(to any) shard.Event {
			ev.To = to
			return ev
		})
		if err != nil {
			return nil, err // the core may still fill the page
		}
		page := &wire.Schedules{More: ev.Page.More}
		for i := range ev.Page.Schedules {
			x := &ev.Page.Schedules[i]
			page.Schedules = append(page.Schedules, scheduleInfo(x, mayReadSchedule(claims, rl, x.Name)))
		}
		return page, nil
	}))
}
