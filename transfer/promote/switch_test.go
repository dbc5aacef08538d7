// SPDX-License-Identifier: Apache-2.0

package promote

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/controlplane/identity"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/standby"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

func TestOnlyOneOfTwoConcurrentSwitchesSucceeds(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		dirs := []string{r.follow(t.TempDir()), r.follow(t.TempDir())}
		errs := make([]error, len(dirs))
		var checked, running sync.WaitGroup
		checked.Add(len(dirs))
		for i, dir := range dirs {
			o := r.planned(fmt.Sprint("site-", i))
			o.Switch.Step = func(what string) {
				if strings.Contains(what, "read-only") { // both have seen a primary without a handover
					checked.Done()
					checked.Wait()
				}
			}
			running.Go(func() { _, errs[i] = r.promote(dir, o) })
		}
		running.Wait()
		winner := slices.Index(errs, nil)
		if winner < 0 || !errors.Is(errs[1-winner], ErrHandedOver) {
			t.Fatalf("the switches ended with %v", errs)
		}
		loser := dirs[1-winner]
		if order := r.order(); order.NewSite != fmt.Sprint("site-", winner) || !strings.HasSuffix(order.Handover.Directory, dirs[winner]) {
			t.Errorf("switch %d has won, and the order is %+v", winner, order)
		}
		r.follow(loser) // it is still a standby

		r.must(r.node.Control().LiftReadOnly(t.Context()))
		r.must(r.publish())
		report, err := r.promote(loser, r.planned(""))
		r.must(err)
		if report.Shards[0].NextOffset != 2 || len(report.Warnings) > 0 {
			t.Errorf("the report is %+v", report)
		}
		if _, err := r.promote(dirs[winner], r.planned("")); !errors.Is(err, ErrHandedOver) {
			t.Errorf("a repetition of the abandoned switch: %v", err)
		}
	})
}

func TestPromotedNodeHasNoHandoverAndCanSwitchBack(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		for range 2 {
			dir := r.follow(t.TempDir())
			_, err := r.promote(dir, r.planned("next"))
			r.must(err)
			r = startPrimary(t, dir)
			if order := r.order(); order != (control.ReadOnly{}) {
				t.Fatalf("the promoted node has the order %+v", order)
			}
			r.must(r.publish())
		}
	})
}

func TestInterruptedSwitchIsRepeatedByOneDirectoryOnly(t *testing.T) {
	for name, interrupt := range map[string]func(r *switchRig, dir string) (mend func()){
		"before the report": func(r *switchRig, _ string) func() {
			var fenced atomic.Bool
			r.onRequest(func(w http.ResponseWriter, request *http.Request) bool {
				if fenced.Load() {
					w.WriteHeader(http.StatusServiceUnavailable)
					return true
				}
				fenced.Store(request.URL.Path == control.HandoverPath)
				return false
			})
			return func() { r.intercept.Store(nil) }
		},
		"after the report": func(r *switchRig, dir string) func() {
			obstacle := filepath.Join(dir, "made") // fails the last step before the identity file
			r.must(os.WriteFile(obstacle, nil, 0o600))
			return func() { r.must(os.Remove(obstacle)) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withPrimary(t, func(t *testing.T, r *switchRig) {
				dir, twin := r.follow(t.TempDir()), t.TempDir()
				mend, o := interrupt(r, dir), r.planned("first")
				if _, err := r.promote(dir, o); err == nil || !o.Switch.Fenced {
					t.Fatalf("got %v, with Fenced %v", err, o.Switch.Fenced)
				}
				mend()
				r.must(os.CopyFS(twin, os.DirFS(dir)))
				for _, newSite := range []string{"second", "third"} { // the last run finds the promotion finished
					report, err := r.promote(dir, r.planned(newSite))
					r.must(err)
					if order := r.order(); !report.Planned || order.NewSite != newSite || order.Handover.ID != report.Handover {
						t.Errorf("the order is %+v, and the report %+v", order, report)
					}
				}
				if _, err := r.promote(twin, r.planned("")); !errors.Is(err, ErrHandedOver) {
					t.Errorf("the switch of a copy: %v", err)
				}
			})
		})
	}
}

func TestSwitchFromAReadOnlyPrimaryWarns(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		_, err := r.node.Control().SetReadOnly(t.Context(), "")
		r.must(err)
		report, err := r.promote(r.follow(t.TempDir()), r.planned("b"))
		r.must(err)
		if !strings.Contains(fmt.Sprint(report.Warnings), "without a record of a switch") {
			t.Errorf("the switch has the warnings %q", report.Warnings)
		}
	})
}

func TestOnlyAPlannedSwitchSkipsNoOffsets(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		for _, o := range []Options{{}, r.planned("b")} {
			dir := r.follow(t.TempDir())
			_, err := r.promote(dir, o)
			r.must(err)
			promoted := startPrimary(t, dir)
			ack, err := promoted.node.Connect().Publisher("s").Publish(t.Context(), client.Record{})
			r.must(err)
			planned := o.Switch != nil
			if planned != (ack.Offset == 1) {
				t.Errorf("planned is %t, and the first new offset %d", planned, ack.Offset)
			}
			if first := promoted.firstOffsetOfANewLog(); planned != (first == 0) {
				t.Errorf("planned is %t, and a new log starts at %d", planned, first)
			}
		}
	})
}

func TestPlannedSwitchRemembersAnEarlierLoss(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		for _, planned := range []bool{false, true} {
			var o Options
			if planned {
				o = r.planned("b")
			}
			dir := r.follow(t.TempDir())
			_, err := r.promote(dir, o)
			r.must(err)
			r = startPrimary(t, dir)
		}
		if r.firstOffsetOfANewLog() == 0 {
			t.Error("a log that the first promotion may have lost starts at 0")
		}
	})
}

func (r *switchRig) firstOffsetOfANewLog() uint64 {
	r.t.Helper()
	cc := r.node.Context()
	_, err := r.node.Control().CreateStream(r.t.Context(), cc.Tenant, cc.Namespace, control.StreamSpec{Name: "new"})
	r.must(err)
	ack, err := r.node.Connect().Publisher("new").Publish(r.t.Context(), client.Record{})
	r.must(err)
	return ack.Offset
}

func TestOldPrimaryIsRefusedBeforeAnyWrite(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		followed, fresh := r.follow(t.TempDir()), filepath.Join(t.TempDir(), "standby")
		export, err := r.node.Control().ExportCatalog(t.Context())
		r.must(err)
		export.Format = control.FormatMinimum - 1
		r.respondWith(control.CatalogPath, export, func() bool { return true })
		for _, dir := range []string{fresh, followed} {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			err := standby.Run(ctx, disk.OS(), dir, standby.Options{Source: r.source(r.node.Context().APIKey)})
			cancel()
			if !errors.Is(err, standby.ErrOldPrimary) {
				t.Errorf("follow into %s: %v", dir, err)
			}
		}
		if disk.Exists(disk.OS(), fresh) {
			t.Error("the refused standby has created its directory")
		}
		if _, err := r.promote(followed, r.planned("b")); !errors.Is(err, standby.ErrOldPrimary) {
			t.Errorf("switch: %v", err)
		}
		r.must(r.publish())
	})
}

// respondWith has the proxy respond to the requests for a path, while when returns true.
func (r *switchRig) respondWith(path string, body any, when func() bool) {
	r.onRequest(func(w http.ResponseWriter, request *http.Request) bool {
		if request.URL.Path != path || !when() {
			return false
		}
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(body)
		return true
	})
}

// reportBrokerDown adds a broker that is down to the primary's list, while when returns true.
func (r *switchRig) reportBrokerDown(when func() bool) {
	nodes, err := r.node.Control().Nodes(r.t.Context())
	r.must(err)
	r.respondWith("/v1/nodes", map[string]any{"items": append(nodes, control.NodeDocument{Name: "b3", State: control.NodeDown})}, when)
}

// editCA replaces the CA in a standby's catalog.
func (r *switchRig) editCA(dir, pem string) {
	name := filepath.Join(dir, "standby", "catalog.json")
	state, err := standby.Read(disk.OS(), dir)
	r.must(err)
	text, err := os.ReadFile(name)
	r.must(err)
	from, _ := json.Marshal(state.Catalog.Authority)
	to, _ := json.Marshal(pem)
	r.must(os.WriteFile(name, []byte(strings.Replace(string(text), string(from), string(to), 1)), 0o600))
}

// newCerts returns a directory with a new CA that has the name of the primary's.
func (r *switchRig) newCerts() string {
	head, err := r.node.Control().CatalogHead(r.t.Context())
	r.must(err)
	certs := r.t.TempDir()
	_, err = identity.CreateCA(certs, head.Cluster)
	r.must(err)
	return certs
}

func TestRefusedSwitchLeavesThePrimaryWritable(t *testing.T) {
	always := func() bool { return true }
	for _, c := range []struct {
		name, want string
		late       bool // the fault appears during the verification
		arrange    func(r *switchRig, dir string, o *Options)
	}{
		{name: "a broker is down", want: "down: b3", arrange: func(r *switchRig, _ string, _ *Options) { r.reportBrokerDown(always) }},
		{name: "a broker goes down", want: "down: b3", late: true, arrange: func(r *switchRig, _ string, _ *Options) { r.reportBrokerDown(always) }},
		{name: "a shard loses its leader", want: "no leader", arrange: func(_ *switchRig, _ string, o *Options) {
			source := o.Switch.Follow.Source
			var connections atomic.Int64
			connect := source.Connect
			source.Connect = func(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error) {
				if connections.Add(1) > 1 { // the first is the verification's
					return nil, code.New(code.Unavailable, "the broker has gone")
				}
				return connect(ctx, address, t, cfg)
			}
		}, late: true},
		{name: "a long new site", want: "300", arrange: func(_ *switchRig, _ string, o *Options) { o.Switch.NewSite = strings.Repeat("b", 301) }},
		{name: "an unprintable new site", want: "unprintable", arrange: func(_ *switchRig, _ string, o *Options) { o.Switch.NewSite = "b\n" }},
		{name: "the standby's key", want: "permission_denied", arrange: func(r *switchRig, _ string, o *Options) {
			grant, err := token.ParseGrant("backup")
			r.must(err)
			keys := r.node.Control().Tenancy().Keys(r.node.Context().Tenant)
			key, err := keys.Create(r.t.Context(), control.APIKeySpec{Name: "standby", Grants: []token.Grant{grant}})
			r.must(err)
			o.Switch.Follow.Source = r.source(key.Secret)
		}},
		{name: "another CA of the same name", want: "does not trust", arrange: func(r *switchRig, dir string, o *Options) {
			r.editCA(dir, "")
			o.Certs = r.newCerts()
		}},
		{name: "the context of a drill", want: "restore or promotion", arrange: func(r *switchRig, dir string, o *Options) {
			drill := r.t.TempDir()
			_, err := Drill(r.t.Context(), disk.OS(), dir, drill, Options{})
			r.must(err)
			o.Switch.Follow = startPrimary(r.t, drill).planned("").Switch.Follow
		}},
		{name: "an unusable store", want: "store", arrange: func(r *switchRig, dir string, _ *Options) {
			r.must(os.WriteFile(filepath.Join(dir, "tier"), nil, 0o600))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			withPrimary(t, func(t *testing.T, r *switchRig) {
				dir, o := r.follow(t.TempDir()), r.planned("b")
				o.Switch.Step = func(what string) {
					switch {
					case !strings.Contains(what, "verifying"):
					case c.late:
						c.arrange(r, dir, &o)
					default:
						t.Error("the verification has begun")
					}
				}
				if !c.late {
					c.arrange(r, dir, &o)
				}
				if _, err := r.promote(dir, o); !strings.Contains(fmt.Sprint(err), c.want) || o.Switch.Fenced {
					t.Errorf("got %v with Fenced %v, want %q", err, o.Switch.Fenced, c.want)
				}
				r.must(r.publish())
			})
		})
	}
}

func TestSwitchWaitsForABrokerWhileThePrimaryServes(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		dir, returns := r.follow(t.TempDir()), time.Now().Add(5*time.Second)
		r.reportBrokerDown(func() bool { return time.Now().Before(returns) })
		_, err := r.promote(dir, r.planned("b"))
		r.must(err)
		if order := r.order(); order.Since.Before(returns) {
			t.Errorf("the order %+v precedes the broker's return at %v", order, returns)
		}
	})
}

func TestSwitchWarnsOfAnotherClock(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		dir := r.follow(t.TempDir())
		r.respondWith(control.StatusPath, control.Status{Time: time.Now().Add(-time.Hour)}, func() bool { return true })
		report, err := r.promote(dir, r.planned("b"))
		r.must(err)
		if !strings.Contains(fmt.Sprint(report.Warnings), "clock differs from the primary's by 1h") {
			t.Errorf("the warnings are %q", report.Warnings)
		}
	})
}

func TestPromotionThatCannotFinishLeavesAStandby(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		dir := r.follow(t.TempDir())
		store := filepath.Join(dir, "tier")
		r.must(os.WriteFile(store, nil, 0o600))
		if _, err := r.promote(dir, Options{}); err == nil {
			t.Fatal("the promotion has succeeded without a store")
		}
		r.must(os.Remove(store))
		r.follow(dir)
	})
}

func TestFailedDrillCanBeRepeatedWithForce(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		cc, spec := r.node.Context(), control.LogSpec{Name: "long", SegmentBytes: new(int64(4 << 10))}
		log, err := r.node.Control().Logs(control.PresetStream).Create(t.Context(), cc.Tenant, cc.Namespace, spec)
		r.must(err)
		publisher := r.node.Connect().Publisher("long")
		for range 12 {
			_, err := publisher.Publish(t.Context(), client.Record{Value: make([]byte, 1500)})
			r.must(err)
		}
		dir, drill := r.follow(t.TempDir()), t.TempDir()
		segments, _ := filepath.Glob(filepath.Join(dir, "shards", log.ID, "0/*.seg"))
		r.must(os.Remove(segments[1]))
		if _, err := Drill(t.Context(), disk.OS(), dir, drill, Options{}); !errors.Is(err, ErrIncomplete) {
			t.Fatalf("got %v, want ErrIncomplete", err)
		}
		_, err = Drill(t.Context(), disk.OS(), dir, drill, Options{Force: true})
		r.must(err)
	})
}

func TestRepeatedPromotionAddsACAOnlyIfThereIsNone(t *testing.T) {
	withPrimary(t, func(t *testing.T, r *switchRig) {
		dir, certs := r.follow(t.TempDir()), r.newCerts()
		r.editCA(dir, "")
		repeat := func(certs string, changes int, warning string) {
			t.Helper()
			report, err := r.promote(dir, Options{Certs: certs})
			r.must(err)
			warnings := strings.Join(report.Warnings, " ")
			if len(report.Changes) != changes || !strings.Contains(warnings, warning) || (warning == "") != (warnings == "") {
				t.Errorf("got the changes %q and the warnings %q", report.Changes, warnings)
			}
		}
		repeat("", 0, "creates a new CA")
		repeat(t.TempDir(), 0, "--certs had no effect")
		repeat(certs, 1, "")
		repeat(certs, 0, "")
		repeat(r.newCerts(), 0, "already has another CA")
		want, err := os.ReadFile(filepath.Join(certs, "ca.crt"))
		r.must(err)
		if got := startPrimary(t, dir).node.Context().CA; got != string(want) {
			t.Errorf("the node's CA is\n%s", got)
		}
	})
}
