// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func isSpool(name string) bool { return path.Base(name) == "audit.outbox" }

// apiAs returns a client with a new API key that may do everything in the default namespace.
func apiAs(t *testing.T, n *Node, name string) *control.Client {
	t.Helper()
	spec := control.APIKeySpec{Name: name, Grants: []token.Grant{{Actions: []token.Action{token.Any}, Resource: "default/default/*"}}}
	cfg := n.info.Context.Client()
	cfg.APIKey = must(n.API().Tenancy().Keys("default").Create(soon(t), spec))(t).Secret
	cfg.Dial = n.b.Network.Dial
	api := must(control.NewClient(cfg))(t)
	t.Cleanup(api.Close)
	return api
}

func connectAs(t *testing.T, n *Node, name string) *client.Client {
	t.Helper()
	return n.Connect(client.WithToken(must(apiAs(t, n, name).Exchange(soon(t)))(t).Token))
}

// brokerEntries returns the audit entries that brokers have made about the log s.
func brokerEntries(t *testing.T, n *Node) (entries []control.AuditEntry) {
	t.Helper()
	for e, err := range n.API().Tenancy().FindAudit(soon(t), "default", control.AuditFilter{Log: "s"}) {
		if must(e, err)(t).Node != "" {
			entries = append(entries, e)
		}
	}
	return entries
}

func wantBrokerEntries(t *testing.T, n *Node, want ...string) {
	t.Helper()
	var got []string
	for _, e := range brokerEntries(t, n) {
		got = append(got, strings.Join([]string{e.Actor, e.Action, e.Result, e.Detail}, " "))
	}
	if !slices.Equal(got, want) {
		t.Errorf("the brokers' entries are %q, want %q", got, want)
	}
}

func publishAndTrim(t *testing.T, c *client.Client) {
	t.Helper()
	ack := must(c.Publisher("s").Publish(soon(t), client.Record{Value: []byte("v")}))(t)
	must(c.Trim(soon(t), "s", client.TrimBeforeOffset(0, ack.Offset+1)))(t)
}

func spoolWarnings(t *testing.T, n *Node) []control.StatusWarning {
	t.Helper()
	return slices.DeleteFunc(must(n.API().Status(soon(t)))(t).Warnings, func(w control.StatusWarning) bool {
		return w.Name != control.WarningAuditOutbox
	})
}

func TestTrimIsAuditedWithItsCaller(t *testing.T) {
	for name, start := range map[string]func(*Bubble) *Node{
		"single":  func(b *Bubble) *Node { return b.Start() },
		"brokers": func(b *Bubble) *Node { entry, _ := b.StartBrokers(); return entry },
		"joined":  func(b *Bubble) *Node { entry, _ := b.StartJoined(); return entry },
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n := start(b)
				time.Sleep(5 * time.Second)
				n.Create(control.StreamSpec{Name: "s"})
				publishAndTrim(t, connectAs(t, n, "ann"))
				time.Sleep(time.Second)
				wantBrokerEntries(t, n, "default/ann trim-records ok shards=0 before=1")
				for _, e := range brokerEntries(t, n) {
					if e.Resource != "/v1/tenants/default/namespaces/default/logs/s" || !strings.HasPrefix(e.Address, "10.") || e.Subject == "" {
						t.Errorf("the entry is %+v", e)
					}
				}
			})
		})
	}
}

func TestAuditEntryWaitsForTheControlPlaneThroughACrash(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		o := startOutage(t, b, time.Hour)
		c, leader := connectAs(t, o.Node, "ann"), o.leader()
		must(0, o.publish(c))(t)
		o.begin()
		must(c.Trim(soon(t), "s", client.TrimBeforeOffset(0, 1)))(t)
		time.Sleep(time.Minute)
		leader.Kill()
		leader.Boot()
		time.Sleep(time.Minute)
		wantBrokerEntries(t, o.Node)
		for _, l := range o.links {
			l.setDown(false)
		}
		time.Sleep(15 * time.Second)
		wantBrokerEntries(t, o.Node, "default/ann trim-records ok shards=0 before=1")
	})
}

func TestPowerCutAfterATrimLeavesItsCaller(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		o := startOutage(t, b, time.Hour)
		c, leader := connectAs(t, o.Node, "ann"), o.leader()
		publishAndTrim(t, c)
		for _, l := range o.links { // a process without power forwards nothing as it ends
			l.setDown(true)
		}
		leader.PowerCut(nil)
		for _, l := range o.links {
			l.setDown(false)
		}
		leader.Boot()
		time.Sleep(15 * time.Second)
		wantBrokerEntries(t, o.Node, "default/ann trim-records outcome_unknown shards=0 before=1")
	})
}

func TestCommandsWaitForTheirAuditEntry(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		c := n.Connect()
		must(c.Publisher("s").Publish(soon(t), client.Record{Value: []byte("v")}))(t)
		must(0, c.Queue("s").Group("g").Ensure(soon(t), client.GroupConfig{}))(t)
		state := func() string {
			return fmt.Sprint(must(c.Offsets(soon(t), "s"))(t)[0].Earliest, len(must(c.Queue("s").Groups(soon(t)))(t)))
		}
		n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Path: isSpool, Hook: func(faultfs.Call) { time.Sleep(500 * time.Millisecond) }})
		operator := n.Connect()
		for _, command := range []func() error{
			func() error { _, err := operator.Trim(soon(t), "s", client.TrimBeforeOffset(0, 1)); return err },
			func() error { return operator.Queue("s").Group("g").Delete(soon(t)) },
		} {
			before, done := state(), make(chan error, 1)
			go func() { done <- command() }()
			time.Sleep(400 * time.Millisecond)
			during := state()
			must(0, <-done)(t)
			if after := state(); during != before || after == before {
				t.Errorf("the log's start and groups are %s, then %s during the entry's flush, and then %s", before, during, after)
			}
		}
	})
}

func TestTrimRunsIfItsAuditEntryCannotBeWritten(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		entry, brokers := b.StartBrokers()
		time.Sleep(5 * time.Second)
		entry.Create(control.StreamSpec{Name: "s"})
		for _, n := range brokers {
			n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Path: isSpool, Err: syscall.ENOSPC})
		}
		publishAndTrim(t, connectAs(t, entry, "ann"))
		time.Sleep(15 * time.Second)
		wantBrokerEntries(t, entry, "default/ann trim-records ok shards=0 before=1")
		if w := spoolWarnings(t, entry); len(w) != 1 || !strings.Contains(w[0].Reason, "no space") {
			t.Errorf("the warnings are %+v", w)
		}
		for _, n := range brokers {
			n.Faults().Clear()
		}
		time.Sleep(30 * time.Second)
		if w := spoolWarnings(t, entry); len(w) != 0 {
			t.Errorf("after the repair the warnings are %+v", w)
		}
	})
}

func TestRESTCommandsOnGroupsAreAuditedWithTheirCaller(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s", Shards: new(3)})
		ann, bob := apiAs(t, n, "ann").Groups("default", "default", "s"), apiAs(t, n, "bob").Groups("default", "default", "s")
		for range 3 { // as workers do at each start; their connection then stays open for other requests
			must(ann.Create(soon(t), control.GroupSpec{Name: "g"}))(t)
		}
		must(0, bob.Delete(soon(t), "g"))(t)
		time.Sleep(10 * time.Second)
		var got, requests []string
		for e, err := range n.API().Tenancy().FindAudit(soon(t), "", control.AuditFilter{Log: "s"}) {
			if strings.HasSuffix(must(e, err)(t).Resource, "/groups/g") {
				got = append(got, strings.TrimSpace(strings.Join([]string{e.Actor, e.Action, e.Detail}, " ")))
			}
			if e.Action == "delete-group" {
				requests = append(requests, e.RequestID+" from "+e.Address)
			}
		}
		slices.Sort(got)
		if want := []string{"default/ann create-group", "default/bob delete-group", "default/bob delete-group shards=0-2"}; !slices.Equal(got, want) {
			t.Errorf("the entries are %q, want %q", got, want)
		}
		if len(slices.Compact(requests)) != 1 {
			t.Errorf("the entries of the deletion name the requests %q", requests)
		}
	})
}

func TestReadOnlyClusterStoresTheBrokersEntries(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		o := startOutage(t, b, time.Hour)
		c := connectAs(t, o.Node, "ann")
		must(0, o.publish(c))(t)
		o.begin()
		must(c.Trim(soon(t), "s", client.TrimBeforeOffset(0, 1)))(t)
		_, _ = o.api.SetReadOnly(soon(t), "") // the brokers cannot confirm it
		for _, l := range o.links {
			l.setDown(false)
		}
		time.Sleep(15 * time.Second)
		if must(o.api.Status(soon(t)))(t).ReadOnly == nil {
			t.Fatal("the cluster is not read-only")
		}
		wantBrokerEntries(t, o.Node, "default/ann trim-records ok shards=0 before=1")
	})
}
