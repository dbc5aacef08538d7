// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const fullName = "default/default/s"

// wantCondition checks that the status, the usage and the gauge name one condition of the log "s".
func (x *brokers) wantCondition(name, words string) {
	t := x.t
	t.Helper()
	time.Sleep(5 * time.Second) // for the next heartbeats
	warnings := must(x.api.Status(t.Context()))(t).Warnings
	if len(warnings) != 1 || warnings[0].Name != name || warnings[0].Log != fullName || !strings.Contains(warnings[0].Reason, words) {
		t.Errorf("the warnings are %+v, want one %s with %q", warnings, name, words)
	}
	if all := usageOf(t, x.api).Conditions; len(all) != 1 || all[0].Name != name || !strings.Contains(all[0].Reason, words) {
		t.Errorf("the conditions are %+v, want one %s with %q", all, name, words)
	}
	if x.metricSum(fmt.Sprintf("margay_log_condition{condition=%q,log=%q", name, fullName)) == 0 {
		t.Errorf("the gauge of %s is 0", name)
	}
}

func (x *brokers) wantNoCondition() {
	t := x.t
	t.Helper()
	time.Sleep(5 * time.Second) // for the next heartbeats
	if warnings := must(x.api.Status(t.Context()))(t).Warnings; len(warnings) > 0 {
		t.Errorf("the warnings are %+v", warnings)
	}
	if all := usageOf(t, x.api).Conditions; len(all) > 0 {
		t.Errorf("the conditions are %+v", all)
	}
}

func (x *brokers) change(preset string, patch control.LogPatch) {
	must(x.api.Logs(preset).Update(x.t.Context(), "default", "default", "s", 0, patch))(x.t)
}

// repeatUntilRefused calls try until it fails, which must be with the given code.
func repeatUntilRefused(t *testing.T, want code.Code, try func(ctx context.Context, i int) error) {
	t.Helper()
	for i := range 1000 {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		err := try(ctx, i)
		cancel()
		if errors.Is(err, want) {
			return
		}
		must(0, err)(t)
	}
	t.Fatal("nothing was refused")
}

// fillWithRecords publishes to the log "s" until it is full.
func fillWithRecords(x *brokers, c *client.Client) {
	p := c.Publisher("s", client.WithDeliveryTimeout(3*time.Second))
	repeatUntilRefused(x.t, code.StorageFull, func(ctx context.Context, _ int) error {
		_, err := p.Publish(ctx, client.Record{Value: make([]byte, 100<<10)})
		return err
	})
}

func (x *brokers) setQuota(target string, q control.Quota) {
	must(x.api.Tenancy().SetQuota(x.t.Context(), target, 0, q))(x.t)
	time.Sleep(2 * time.Second) // for the brokers to learn of it
}

// sharedLog collects the log lines of several brokers.
type sharedLog struct {
	mu    sync.Mutex
	lines bytes.Buffer
}

func (l *sharedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lines.Write(p)
}

func (l *sharedLog) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return bytes.Count(l.lines.Bytes(), []byte(text))
}

func TestLastingRefusalOrLossIsShownUntilItsRemedy(t *testing.T) {
	noAction := func(*brokers, *client.Client) {}
	for name, tt := range map[string]struct {
		preset           string
		spec             control.LogSpec
		condition, words string
		cause, remedy    func(x *brokers, c *client.Client)
		fades            bool // it ends a minute after the last refusal
	}{
		"full queue": {
			preset: control.PresetQueue, spec: control.LogSpec{MaxBytes: new(int64(1 << 20))},
			condition: control.ConditionQueueFull, words: "it has no group", cause: fillWithRecords,
			remedy: func(x *brokers, c *client.Client) { must(c.Queue("s").Purge(x.t.Context()))(x.t) },
		},
		"full queue whose limit rises": {
			preset: control.PresetQueue, spec: control.LogSpec{MaxBytes: new(int64(1 << 20))},
			condition: control.ConditionQueueFull, words: "raise max_bytes", cause: fillWithRecords,
			remedy: func(x *brokers, _ *client.Client) {
				x.change(control.PresetQueue, control.LogPatch{MaxBytes: new(int64(2 << 20))})
			},
		},
		"full cache": {
			preset: control.PresetCache, spec: control.LogSpec{MaxKeys: new(int64(3))},
			condition: control.ConditionMaxKeys, words: "raise max_keys",
			cause: func(x *brokers, c *client.Client) {
				repeatUntilRefused(x.t, code.TooMany, func(ctx context.Context, i int) error {
					_, err := c.Cache("s").Put(ctx, fmt.Sprint("k", i), []byte("v"))
					return err
				})
			},
			remedy: func(x *brokers, c *client.Client) { must(c.Cache("s").DeletePrefix(x.t.Context(), "k0"))(x.t) },
		},
		"dedup ids": {
			preset: control.PresetStream, spec: control.LogSpec{MaxDedupIDs: new(int64(5)), DedupWindow: new(control.Duration(time.Hour))},
			condition: control.ConditionDedupIDs, words: "raise max_dedup_ids",
			cause: func(x *brokers, c *client.Client) {
				p := c.Publisher("s")
				for i := range 5 {
					must(p.Publish(x.t.Context(), client.Record{DedupID: fmt.Sprint(i)}))(x.t)
				}
			},
			remedy: func(x *brokers, _ *client.Client) {
				x.change(control.PresetStream, control.LogPatch{MaxDedupIDs: new(int64(50))})
			},
		},
		"producers": {
			preset: control.PresetStream, condition: control.ConditionProducersFull, words: "producers", remedy: noAction, fades: true,
			cause: func(x *brokers, c *client.Client) {
				repeatUntilRefused(x.t, code.ProducersFull, func(ctx context.Context, _ int) error {
					_, err := c.Publisher("s", client.WithDeliveryTimeout(3*time.Second)).Publish(ctx, client.Record{})
					return err
				})
			},
		},
		"groups": {
			preset: control.PresetQueue, condition: control.ConditionLimitReached, words: "limit of 3 groups", remedy: noAction, fades: true,
			cause: func(x *brokers, c *client.Client) {
				repeatUntilRefused(x.t, code.TooMany, func(ctx context.Context, i int) error {
					return c.Queue("s").Group(fmt.Sprint("g", i)).Ensure(ctx, client.GroupConfig{})
				})
			},
		},
		"tenant's stored bytes": {
			preset: control.PresetStream, condition: control.ConditionQuota, words: "default has reached its stored_bytes quota",
			cause: func(x *brokers, c *client.Client) {
				x.Create(control.StreamSpec{Name: "idle"})
				x.setQuota("default", control.Quota{StoredBytes: 1 << 20})
				fillWithRecords(x, c)
			},
			remedy: func(x *brokers, c *client.Client) {
				must(c.Trim(x.t.Context(), "s", client.TrimBeforeOffset(0, 8)))(x.t)
			},
		},
		"log's rate": {
			preset: control.PresetStream, condition: control.ConditionQuota, words: "bytes_in quota", remedy: noAction, fades: true,
			cause: func(x *brokers, c *client.Client) {
				x.setQuota(fullName, control.Quota{BytesIn: 50_000})
				p := c.Publisher("s")
				for range 3 {
					must(p.Publish(x.t.Context(), client.Record{Value: make([]byte, 100<<10)}))(x.t)
				}
			},
		},
		"overtaken reader": {
			preset: control.PresetStream, condition: control.ConditionRecordsLost, words: `up to 7 records of shard 0 before cursor "away"`,
			cause: func(x *brokers, c *client.Client) {
				must(c.Subscribe(x.t.Context(), "s", client.Durable("away")))(x.t).Close()
				publishSized(x.t, c, 7)
				must(c.Trim(x.t.Context(), "s", client.TrimBeforeOffset(0, 7)))(x.t)
			},
			remedy: func(x *brokers, c *client.Client) { must(c.SkipLostRecords(x.t.Context(), "s", "away"))(x.t) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				var log sharedLog
				x := startBrokers(t, b, func(c *node.Config) {
					c.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
					c.ShardLimits.Producers, c.ShardLimits.Groups.Groups = 3, 3
				})
				x.create(tt.preset, tt.spec)
				c := x.Connect(client.WithCompression(client.NoCompression))
				x.wantNoCondition()

				tt.cause(x, c)
				if !tt.fades {
					time.Sleep(70 * time.Second) // it needs no further request
				}
				x.wantCondition(tt.condition, tt.words)
				// Readiness and a rolling restart depend on the checks.
				if status := must(x.api.Status(t.Context()))(t); status.Verdict != control.Healthy {
					t.Errorf("the checks are %+v", status.Checks)
				}
				if n := log.count("log=" + fullName + " condition=" + tt.condition); n != 1 {
					t.Errorf("it was logged %d times", n)
				}

				tt.remedy(x, c)
				if tt.fades {
					time.Sleep(time.Minute)
				}
				x.wantNoCondition()
			})
		})
	}
}

func TestOpenSubscriptionWithAnOldCursorHasLostNothing(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, ctx := startBrokers(t, b), t.Context()
		x.create(control.PresetStream, control.LogSpec{})
		c := x.Connect()
		wantLost := func(want int) {
			t.Helper()
			listed := must(client.Internal.CursorsWithLag(ctx, c, "s"))(t)[0].Lost
			shown, gauge := consumersOf(t, x.api).Items[0].Lost, x.metricSum(`margay_cursor_lost_records{cursor="device"`)
			if int(listed) != want || int(shown) != want || int(gauge) != want {
				t.Errorf("the cursor has lost %d records, the consumer %d and the gauge %v; want %d", listed, shown, gauge, want)
			}
		}
		sub := must(c.Subscribe(ctx, "s", client.Durable("device"), client.KeyExact("mine"), client.ManualCommit()))(t)
		publishSized(t, c, 7)
		time.Sleep(5 * time.Second) // for the subscription to pass them
		must(c.Trim(ctx, "s", client.TrimBeforeOffset(0, 7)))(t)
		x.wantNoCondition()
		wantLost(0)

		sub.Close() // nothing is written, so the shard is not examined again
		x.wantCondition(control.ConditionRecordsLost, "up to 7 records")
		wantLost(7)
	})
}

func TestFullQueueIsNamedOnceAndAlsoByTheNextLeader(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetQueue, control.LogSpec{Shards: new(3), MaxBytes: new(int64(1 << 20))})
		q := x.Connect(client.WithCompression(client.NoCompression)).Queue("s")
		for i := range 100 {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			q.Push(ctx, client.Record{Key: fmt.Append(nil, i), Value: make([]byte, 100<<10)})
			cancel()
		}
		x.wantCondition(control.ConditionQueueFull, "max_bytes")
		generation := x.shard().Generation
		x.leader().Kill()
		x.awaitLeaderAfter(generation)
		waitUntil(t, "all shards are full again", func() bool {
			u := usageOf(t, x.api)
			return u.State == control.UsageCurrent && len(u.Conditions) == 1 && slices.Equal(u.Conditions[0].Shards, []uint32{0, 1, 2})
		})
	})
}

func TestSingleNodeNamesAFullQueueAtOnce(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := &brokers{Node: b.Start(), t: t}
		x.api = x.API()
		x.create(control.PresetQueue, control.LogSpec{MaxBytes: new(int64(1 << 20))})
		must(x.Connect(client.WithCompression(client.NoCompression)).Queue("s").Push(t.Context(), client.Record{Value: make([]byte, 600<<10)}))(t)
		must(x.Connect(client.WithCompression(client.NoCompression)).Queue("s").Push(t.Context(), client.Record{Value: make([]byte, 600<<10)}))(t)
		status := must(x.api.Status(t.Context()))(t)
		if status.Verdict != control.Healthy || len(status.Warnings) != 1 || status.Warnings[0].Name != control.ConditionQueueFull {
			t.Errorf("it is %s, with the warnings %+v", status.Verdict, status.Warnings)
		}
	})
}

func TestAddedShardThatStaysClosedIsShown(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetQueue, control.LogSpec{Replicas: new(1)})
		first := x.leader()
		for _, n := range x.nodes {
			if n != first {
				b.Network.Cut(n.host(), first.host())
				b.Network.Cut(first.host(), n.host())
			}
		}
		x.change(control.PresetQueue, control.LogPatch{Shards: new(3), MoveKeys: true})
		time.Sleep(5 * time.Second)
		if all := usageOf(t, x.api).Conditions; len(all) > 0 {
			t.Errorf("after 5 s, the conditions are %+v", all)
		}
		time.Sleep(15 * time.Second)
		x.wantCondition(control.ConditionShardClosed, "shard 0")
		b.Network.Heal()
		time.Sleep(30 * time.Second)
		x.wantNoCondition()
	})
}

func TestRefusalJustBeforeTheRemedyLeavesNoCondition(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetCache, control.LogSpec{MaxKeys: new(int64(3))})
		cache := x.Connect().Cache("s")
		repeatUntilRefused(t, code.TooMany, func(ctx context.Context, i int) error {
			_, err := cache.Put(ctx, fmt.Sprint("k", i), []byte("v"))
			return err
		})
		must(cache.DeletePrefix(t.Context(), "k0"))(t) // before the next heartbeat
		x.wantNoCondition()
	})
}

func TestFullQueueNamesItsPausedGroup(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetQueue, control.LogSpec{MaxBytes: new(int64(1 << 20))})
		c := x.Connect(client.WithCompression(client.NoCompression))
		g := c.Queue("s").Group("g")
		must(0, g.Ensure(t.Context(), client.GroupConfig{}))(t)
		must(0, g.Pause(t.Context()))(t)
		fillWithRecords(x, c)
		x.wantCondition(control.ConditionQueueFull, "resume it")
	})
}
