// SPDX-License-Identifier: Apache-2.0

package main

import (
	"errors"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func errOf[T any](_ T, err error) error { return err }

// emptyCalls has a row for each destructive method, by "PACKAGE.TYPE.METHOD". A row makes its calls, and returns
// the errors of those that must be refused.
type emptyCalls map[string]func() []error

// destructiveMethod matches the names of the methods that need a row.
var destructiveMethod = regexp.MustCompile(`^(Abort|AcceptLoss|Cancel|Close[A-Z]|Commit|Delete|Discard|Drop[A-Z]|Forget|` +
	`Promote|Prune|Purge|Redrive|Remove|Reschedule|Reset|Retire|Revoke|Seek|Touch|Trim)`)

func TestEmptyArgumentOfAGoMethodSelectsNothing(t *testing.T) {
	t.Parallel()
	n := newStockedNode(t)
	managing, err := admin.FromContext(n.context)
	n.must(err)
	defer managing.Close()
	rest, err := control.NewClient(n.context.Client())
	n.must(err)
	defer rest.Close()

	calls := n.clientCalls()
	maps.Copy(calls, n.adminCalls(managing))
	maps.Copy(calls, n.controlCalls(rest))
	for _, name := range slices.Sorted(maps.Keys(calls)) {
		for i, err := range calls[name]() {
			if err == nil {
				t.Errorf("%s: call %d has succeeded", name, i+1)
			}
		}
		n.wantIntact(name)
	}

	q := n.native.Queue("q")
	for _, handle := range []any{
		n.native, n.native.Cache("c"), q, q.Group("g"), q.Schedule("tick"), managing,
		rest, rest.Tenancy(), rest.Tenancy().Tenants(), rest.Logs("log"),
		control.Groups{},
	} {
		typ := reflect.TypeOf(handle)
		typeName, _, _ := strings.Cut(strings.TrimPrefix(typ.String(), "*"), "[")
		for m := range typ.Methods() {
			if name := typeName + "." + m.Name; destructiveMethod.MatchString(m.Name) && calls[name] == nil {
				t.Errorf("%s has no row", name)
			}
		}
	}
}

func TestRefusalOfAnEmptySelectionNamesTheCallForAll(t *testing.T) {
	t.Parallel()
	h := servedHome(t)
	k, err := control.LoadContext(h.path(".local/share/margay/context.yaml"))
	h.must(err)
	c, err := client.Connect(t.Context(), "", client.WithContext(*k))
	h.must(err)
	defer c.Close()
	g := c.Queue("q").Group("g")
	for remedy, err := range map[string]error{
		"DiscardAll":         errOf(g.Discard(t.Context())),
		"RedriveOptions.All": errOf(g.Redrive(t.Context(), client.RedriveOptions{})),
		"DeleteAll":          errOf(c.Cache("c").DeletePrefix(t.Context(), "")),
	} {
		if !errors.Is(err, code.BadRequest) || !strings.Contains(err.Error(), remedy) {
			t.Errorf("got %v, want bad_request with %s", err, remedy)
		}
	}
}

func (n *stockedNode) clientCalls() emptyCalls {
	ctx, c := n.t.Context(), n.native
	cache, q := c.Cache("c"), c.Queue("q")
	g, unnamed := q.Group("g"), q.Group("")
	waiting, none, later := client.MessageID{Offset: 2}, []client.MessageID{}, time.Now().Add(time.Hour)
	return emptyCalls{
		"client.Client.AcceptLoss": func() []error {
			n.must(c.AcceptLoss(ctx, "s", nil))
			return []error{c.AcceptLoss(ctx, "", nil), c.AcceptLoss(ctx, "s", []client.LostObject{{}})}
		},
		"client.Client.CommitCursor": func() []error {
			return []error{c.CommitCursor(ctx, "s", "r", ""), c.CommitCursor(ctx, "s", "", "")}
		},
		"client.Client.DeleteCursor": func() []error { return []error{c.DeleteCursor(ctx, "s", ""), c.DeleteCursor(ctx, "", "r")} },
		"client.Client.Trim": func() []error {
			n.must(errOf(c.Trim(ctx, "s", client.TrimBeforeOffset(0, 0))))
			return []error{
				errOf(c.Trim(ctx, "s", client.TrimPoint{})),
				errOf(c.Trim(ctx, "s", client.TrimBeforeOffsets(nil))),
				errOf(c.Trim(ctx, "s", client.TrimBeforeTime(time.Time{}))),
				errOf(c.Trim(ctx, "s", client.TrimBeforeTime(time.Now(), []uint32{}...))),
				errOf(c.Trim(ctx, "", client.TrimBeforeTime(time.Now()))),
			}
		},
		"client.Cache.Commit": func() []error {
			return []error{errOf(cache.Commit(ctx)), errOf(cache.Commit(ctx, client.Record{}))}
		},
		"client.Cache.Delete": func() []error {
			return []error{errOf(cache.Delete(ctx, "")), errOf(cache.Delete(ctx, "k", client.IfVersion(0))), errOf(c.Cache("").Delete(ctx, "k"))}
		},
		"client.Cache.DeletePrefix": func() []error { return []error{errOf(cache.DeletePrefix(ctx, ""))} },
		"client.Cache.Touch": func() []error {
			return []error{errOf(cache.Touch(ctx, "", time.Hour)), errOf(cache.Touch(ctx, "k", 0))}
		},
		"client.Group.Cancel": func() []error {
			return []error{errOf(g.Cancel(ctx)), errOf(g.Cancel(ctx, none...)), errOf(unnamed.Cancel(ctx, waiting))}
		},
		"client.Cache.DeleteAll":  func() []error { return []error{errOf(c.Cache("").DeleteAll(ctx))} },
		"client.Group.DiscardAll": func() []error { return []error{errOf(unnamed.DiscardAll(ctx))} },
		"client.Group.Delete":     func() []error { return []error{unnamed.Delete(ctx)} },
		"client.Group.Discard": func() []error {
			return []error{errOf(g.Discard(ctx)), errOf(g.Discard(ctx, none...)), errOf(unnamed.Discard(ctx, client.MessageID{}))}
		},
		"client.Group.Redrive": func() []error {
			return []error{errOf(g.Redrive(ctx, client.RedriveOptions{})), errOf(g.Redrive(ctx, client.RedriveOptions{Messages: none, Rate: 1}))}
		},
		"client.Group.Reschedule": func() []error {
			return []error{errOf(g.Reschedule(ctx, later)), errOf(g.Reschedule(ctx, time.Time{}, waiting)), errOf(unnamed.Reschedule(ctx, later, waiting))}
		},
		"client.Group.Reset": func() []error { return []error{unnamed.Reset(ctx)} },
		"client.Group.Seek": func() []error {
			return []error{
				g.Seek(ctx, client.Place{}), g.Seek(ctx, client.PlaceTime(time.Time{})), g.Seek(ctx, client.PlaceOffsets(nil)),
				g.Seek(ctx, client.PlaceOffsets(map[uint32]uint64{})), unnamed.Seek(ctx, client.PlaceLatest()),
			}
		},
		"client.Queue.Cancel": func() []error { return []error{errOf(q.Cancel(ctx)), errOf(q.Cancel(ctx, none...))} },
		"client.Queue.Purge":  func() []error { return []error{errOf(c.Queue("").Purge(ctx))} },
		"client.Queue.Reschedule": func() []error {
			return []error{errOf(q.Reschedule(ctx, later)), errOf(q.Reschedule(ctx, time.Time{}, waiting))}
		},
		"client.Schedule.Delete": func() []error { return []error{q.Schedule("").Delete(ctx)} },
	}
}

func (n *stockedNode) adminCalls(c *admin.Client) emptyCalls {
	ctx := n.t.Context()
	return emptyCalls{
		"admin.Client.CancelDrain":     func() []error { return []error{c.CancelDrain(ctx, "")} },
		"admin.Client.CancelMove":      func() []error { return []error{c.CancelMove(ctx, "", 0)} },
		"admin.Client.CloseConnection": func() []error { return []error{c.CloseConnection(ctx, "", ""), c.CloseConnection(ctx, "default", "")} },
		"admin.Client.DeleteCache":     func() []error { return []error{c.DeleteCache(ctx, "", 0)} },
		"admin.Client.DeleteCursor":    func() []error { return []error{c.DeleteCursor(ctx, "s", ""), c.DeleteCursor(ctx, "", "r")} },
		"admin.Client.DeleteQueue":     func() []error { return []error{c.DeleteQueue(ctx, "", 0)} },
		"admin.Client.DeleteStream": func() []error {
			return []error{c.DeleteStream(ctx, "", 0), c.DeleteStream(ctx, "/s", 0), c.DeleteStream(ctx, "default/", 0), c.DeleteStream(ctx, "//s", 0)}
		},
		"admin.Client.PromoteShard":     func() []error { return []error{errOf(c.PromoteShard(ctx, "", 0, control.PromoteRequest{Force: true}))} },
		"admin.Client.RevokeSigningKey": func() []error { return []error{c.RevokeSigningKey(ctx, "")} },
		"admin.Client.RemoveNode":       func() []error { return []error{c.RemoveNode(ctx, "")} },
	}
}

func (n *stockedNode) controlCalls(c *control.Client) emptyCalls {
	const d = "default"
	ctx, tenancy, groups := n.t.Context(), c.Tenancy(), c.Groups(d, d, "q")
	noIDs := control.DeadLetterSelection{IDs: []string{}}
	return emptyCalls{
		"control.Client.AbortKafkaTransaction": func() []error { return []error{c.AbortKafkaTransaction(ctx, d, d, "")} },
		"control.Client.CancelDrain":           func() []error { return []error{c.CancelDrain(ctx, "")} },
		"control.Client.CancelMove":            func() []error { return []error{c.CancelMove(ctx, d, d, "", 0)} },
		"control.Client.CloseConnection":       func() []error { return []error{c.CloseConnection(ctx, "", "")} },
		"control.Client.DeleteCursor": func() []error {
			return []error{c.DeleteCursor(ctx, d, d, "s", ""), c.DeleteCursor(ctx, "", "", "s", "r")}
		},
		"control.Client.DeleteKafkaGroup": func() []error {
			return []error{c.DeleteKafkaGroup(ctx, d, d, ""), c.DeleteKafkaGroup(ctx, "", "", "kg")}
		},
		"control.Client.DeleteStream":  func() []error { return []error{c.DeleteStream(ctx, d, d, "", 0), c.DeleteStream(ctx, "", "", "s", 0)} },
		"control.Client.DropOrphan":    func() []error { return []error{c.DropOrphan(ctx, "")} },
		"control.Client.ForgetStandby": func() []error { return []error{c.ForgetStandby(ctx, "")} },
		"control.Client.PromoteShard": func() []error {
			return []error{errOf(c.PromoteShard(ctx, d, d, "", 0, control.PromoteRequest{Force: true}))}
		},
		"control.Client.PruneTier": func() []error {
			return []error{
				errOf(c.PruneTier(ctx, control.TierPruneRequest{Logs: []string{}, Remove: true, AcceptLoss: true})),
				errOf(c.PruneTier(ctx, control.TierPruneRequest{Logs: []string{""}, Remove: true, AcceptLoss: true})),
			}
		},
		"control.Client.RemoveNode": func() []error { return []error{c.RemoveNode(ctx, "")} },
		"control.Client.ResetKafkaGroup": func() []error {
			return []error{
				errOf(c.ResetKafkaGroup(ctx, d, d, "kg", control.KafkaReset{})),
				errOf(c.ResetKafkaGroup(ctx, d, d, "", control.KafkaReset{To: "latest"})),
			}
		},
		"control.Client.RetireNode":       func() []error { return []error{errOf(c.RetireNode(ctx, ""))} },
		"control.Client.RevokeInvitation": func() []error { return []error{c.RevokeInvitation(ctx, "")} },
		"control.Groups.Delete":           func() []error { return []error{groups.Delete(ctx, ""), c.Groups(d, d, "").Delete(ctx, "g")} },
		"control.Groups.Discard": func() []error {
			return []error{errOf(groups.Discard(ctx, "g", control.DeadLetterSelection{})), errOf(groups.Discard(ctx, "g", noIDs))}
		},
		"control.Groups.Redrive": func() []error {
			return []error{errOf(groups.Redrive(ctx, "g", control.Redrive{})), errOf(groups.Redrive(ctx, "g", control.Redrive{DeadLetterSelection: noIDs}))}
		},
		"control.Groups.Reset": func() []error { return []error{groups.Reset(ctx, "")} },
		"control.Groups.Seek":  func() []error { return []error{groups.Seek(ctx, "g", ""), groups.Seek(ctx, "", "latest")} },
		"control.Logs.Delete":  func() []error { return []error{c.Logs(control.PresetQueue).Delete(ctx, d, d, "", 0)} },
		"control.resources.Delete": func() []error {
			return []error{
				tenancy.Tenants().Delete(ctx, "", 0), tenancy.Namespaces("acme").Delete(ctx, "", 0), tenancy.Namespaces("").Delete(ctx, "spare", 0),
				tenancy.Keys(d).Delete(ctx, "", 0), tenancy.Keys("").Delete(ctx, "app", 0),
				tenancy.Roles(d).Delete(ctx, "", 0), tenancy.Providers(d).Delete(ctx, "", 0),
			}
		},
		"control.Tenancy.RevokeSigningKey": func() []error { return []error{tenancy.RevokeSigningKey(ctx, "")} },
	}
}
