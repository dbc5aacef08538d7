// SPDX-License-Identifier: Apache-2.0

package margaytest_test

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

const shopFile = "testdata/shop.yaml"

// shopWith returns the shop's manifest, with pairs of old and new texts replaced.
func shopWith(t *testing.T, replacements ...string) []byte {
	text, err := os.ReadFile(shopFile)
	if err != nil {
		t.Fatal(err)
	}
	return []byte(strings.NewReplacer(replacements...).Replace(string(text)))
}

func wantShopUnchanged(t *testing.T, n *margaytest.Node) {
	t.Helper()
	if diff, err := n.Admin().ApplyFile(t.Context(), shopWith(t), admin.ApplyOptions{DryRun: true}); err != nil || len(diff.Changes) > 0 {
		t.Fatalf("the shop differs from its manifest: %+v, %v", diff.Changes, err)
	}
}

func wantRefusal(t *testing.T, err error, c code.Code, text string) {
	t.Helper()
	if !errors.Is(err, c) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, c, text)
	}
}

func TestNodeStartsWithTheGroupsAndSchedulesOfAManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.StartWithManifest(t, shopFile)
		time.Sleep(90 * time.Second)
		g, err := n.Connect().Queue("shop/prod/jobs").Group("workers").Info(t.Context())
		if err != nil || g.Config.AckWait != 2*time.Minute || g.Ready != 1 {
			t.Errorf("got %+v, %v; want the group with one tick", g, err)
		}
		wantShopUnchanged(t, n)
	})
}

func TestRefusedManifestChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.StartWithManifest(t, shopFile)
		for _, c := range []struct{ old, new, want string }{
			{" fair_keys: true,", "", "group shop/prod/jobs/workers would lose its fair_keys"},
			{" value: sales,", "", "schedule shop/prod/jobs/report would lose its value"},
			{`, grants: "subscribe:prod/orders"`, "", "role shop/reader would lose its grants"},
			{"every: 1m", "cron: 61 * * * *", `schedule "report" of shop/prod/jobs`},
			{"ack_wait", "ackwait", `line 11: unknown field "ackwait"`},
			{"{name: workers,", "{name: late, from: 2200-01-01T00:00:00Z,", "want a time between"},
			{"{name: workers,", "{name: early, from: 1999-12-31T00:00:00Z,", "want a time between"},
			{"max_age: 7d", "max_age: 7d, partitioner: xxh64", "partitioner: can change only"},
			{"7d", "1d", "this permanently deletes the records older than 1d"},
			{"[report]", "[other]", "this permanently skips any waiting messages"},
		} {
			_, err := n.Admin().ApplyFile(t.Context(), shopWith(t, c.old, c.new, "10MiB", "20MiB"), admin.ApplyOptions{})
			wantRefusal(t, err, code.BadRequest, c.want)
			wantShopUnchanged(t, n)
		}
	})
}

func TestDigestOrConfirmConsentsToALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, ctx := margaytest.StartWithManifest(t, shopFile).Admin(), t.Context()
		narrower := shopWith(t, "[report]", "[other]")
		diff, err := a.ApplyFile(ctx, narrower, admin.ApplyOptions{DryRun: true})
		if err != nil || len(diff.Losses) != 1 {
			t.Fatalf("got %+v, %v; want one loss", diff, err)
		}
		_, err = a.ApplyFile(ctx, shopWith(t, "[report]", "[third]"), admin.ApplyOptions{Digest: diff.Digest})
		wantRefusal(t, err, code.Conflict, "review the diff again")
		for _, c := range []struct {
			file    []byte
			options admin.ApplyOptions
		}{{narrower, admin.ApplyOptions{Digest: diff.Digest}}, {shopWith(t), admin.ApplyOptions{Confirm: true}}} {
			if diff, err := a.ApplyFile(ctx, c.file, c.options); err != nil || len(diff.Changes) != 1 {
				t.Errorf("with %+v: got %+v, %v; want one change", c.options, diff, err)
			}
		}
	})
}

func TestDigestCoversAllSettingsOfNewGroupsAndSchedules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, seen := margaytest.Start(t).Admin(), map[string]string{}
		for _, c := range [][2]string{
			{"sales", "sales"},
			{"sales", "costs"},
			{"east", "west"},
			{"region", "zone"},
			{"every: 1m", "every: 2m"},
			{"every: 1m", "every: 1m, ttl: 1h"},
			{"every: 1m", "every: 1m, priority: 1"},
			{"[report]", "[other]"},
			{"2m", "2m, max_attempts: 0"},
			{"2m", "2m, from: latest"},
			{"2m", "2m, delete_after: 1h"},
			{"2m", "2m, throttle: {max_running: 1}"},
		} {
			diff, err := a.ApplyFile(t.Context(), shopWith(t, c[0], c[1]), admin.ApplyOptions{DryRun: true})
			if other := seen[diff.Digest]; err != nil || other != "" {
				t.Errorf("%q has the digest of %q: %v", c[1], other, err)
			}
			seen[diff.Digest] = c[1]
		}
	})
}

func TestGroupOfAManifestMayStartWithinADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := margaytest.Start(t).Admin()
		from := time.Now().Add(23 * time.Hour).Format(time.RFC3339)
		if _, err := a.ApplyFile(t.Context(), shopWith(t, "2m", "2m, from: "+from), admin.ApplyOptions{}); err != nil {
			t.Error(err)
		}
	})
}

func TestManifestRestoresDefaultsThatItStates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := margaytest.Start(t).Admin()
		apply := func(queue string) control.Diff {
			diff, err := a.ApplyFile(t.Context(), shopWith(t, "- name: jobs", "- {name: other, "+queue+"}\n          - name: jobs"), admin.ApplyOptions{})
			if err != nil {
				t.Fatal(err)
			}
			return diff
		}
		apply("unmatched: refuse, on_full: drop-oldest, fsync: never, max_age: 1d, max_bytes: 1GiB, segment_age: 1h, max_dedup_ids: 5")
		diff := apply("unmatched: keep, on_full: refuse, fsync: always, max_age: 0s, max_bytes: 0, segment_age: 0s, max_dedup_ids: 0")
		if len(diff.Changes) != 1 || len(diff.Changes[0].Fields) != 7 {
			t.Errorf("got %+v, want seven changed settings", diff.Changes)
		}
	})
}

func TestReadOnlySiteAppliesNoPartOfAManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := margaytest.StartWithManifest(t, shopFile)
		if _, err := n.Control().SetReadOnly(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		if _, err := n.Control().AwaitReadOnly(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, c := range [][2]string{{"name: jobs", "name: fresh"}, {"7d", "8d"}, {"workers", "second"}, {"sales", "costs"}} {
			_, err := n.Admin().ApplyFile(t.Context(), shopWith(t, c[0], c[1]), admin.ApplyOptions{})
			if !errors.Is(err, code.ReadOnly) || code.From(err).Class == code.ClassUnknown || strings.Contains(err.Error(), "in part") {
				t.Errorf("with %s: got %v, want a plain refusal", c[1], err)
			}
		}
		wantShopUnchanged(t, n)
	})
}

func TestZeroSettingOfAGroupInGoCountsAsOmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := margaytest.StartWithManifest(t, shopFile).Admin()
		m, err := a.Export(t.Context(), "shop")
		if err != nil {
			t.Fatal(err)
		}
		groups := []control.GroupManifest{{Name: "workers", AckWait: admin.Duration(time.Minute), Filter: &control.KeyFilter{}}}
		m.Tenants[0].Namespaces[0].Queues[0].Groups = groups
		_, err = a.Apply(t.Context(), m, "")
		wantRefusal(t, err, code.BadRequest, "would lose its fair_keys;")
		groups[0].FairKeys = true
		if diff, err := a.Apply(t.Context(), m, ""); err != nil || len(diff.Changes) != 1 {
			t.Errorf("got %+v, %v; want one change", diff, err)
		}
	})
}

func TestEachPartOfAManifestNeedsItsOwnGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, ctx := margaytest.StartWithManifest(t, shopFile), t.Context()
		applyAs := func(key string, file []byte, grants ...string) error {
			spec := admin.APIKeySpec{Name: key}
			for _, text := range grants {
				g, err := token.ParseGrant(text)
				if err != nil {
					t.Fatal(err)
				}
				spec.Grants = append(spec.Grants, g)
			}
			created, err := n.Admin().Keys("shop").Create(ctx, spec)
			if err != nil {
				t.Fatal(err)
			}
			cc := n.Context()
			a, err := admin.New(admin.Config{HTTP: cc.ControlPlanes(), APIKey: created.Secret, CA: []byte(cc.CA), Dial: n.Network().DialContext})
			if err != nil {
				t.Fatal(err)
			}
			defer a.Close()
			_, err = a.ApplyFile(ctx, file, admin.ApplyOptions{Tenant: "shop"})
			return err
		}
		newGroup := shopWith(t, "{name: workers,", "{name: second,")
		wantRefusal(t, applyAs("no-admin", newGroup, "manage,consume:prod/*"), code.PermissionDenied, "admin")
		wantRefusal(t, applyAs("no-log", newGroup, "admin", "manage,consume:prod/orders"), code.PermissionDenied, "list the groups of shop/prod/jobs")
		wantRefusal(t, applyAs("no-values", newGroup, "admin", "manage:prod/jobs"), code.PermissionDenied, "may not read the value")
		for i, queue := range []string{"jobs", "fresh"} {
			file := fmt.Appendf(nil, `{tenants: [{name: shop, namespaces: [{name: prod, streams: [{name: extra}],
				queues: [{name: %s, schedules: [{name: tick, every: 1h}]}]}]}]}`, queue)
			wantRefusal(t, applyAs(fmt.Sprint("only-admin", i), file, "admin"), code.PermissionDenied, "list the schedules")
			wantRefusal(t, applyAs(fmt.Sprint("no-publish", i), file, "admin", "manage,consume:prod/*"), code.PermissionDenied, "manage and publish")
		}
		if _, err := n.Control().Stream(ctx, "shop", "prod", "extra"); !errors.Is(err, code.NotFound) {
			t.Errorf("a refused manifest has created its stream: %v", err)
		}
		newValue := shopWith(t, "sales", "costs", "7d", "8d")
		wantRefusal(t, applyAs("no-manage", newValue, "admin", "consume,publish:prod/jobs"), code.PermissionDenied, "update schedule shop/prod/jobs/report")
		wantShopUnchanged(t, n)
		if err := applyAs("all", shopWith(t, "{name: workers,", "{name: second,", "sales", "costs"), "admin", "consume,publish,manage:prod/jobs"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // until the entries are stored
		var creations []string
		for e, err := range n.Admin().FindAudit(ctx, "shop", control.AuditFilter{Action: "create-group", Log: "jobs"}) {
			creations = append(creations, fmt.Sprint(e.Actor, " ", e.Resource, " ", err))
		}
		if want := "shop/all /v1/tenants/shop/namespaces/prod/logs/jobs/groups/second <nil>"; len(creations) != 2 || !slices.Contains(creations, want) {
			t.Errorf("the audit log has %q, want two entries with %q", creations, want)
		}
	})
}

func TestReplicasMayApplyOneManifestTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, file := margaytest.Start(t), shopWith(t)
		var replicas sync.WaitGroup
		for range 6 {
			a := n.Admin()
			replicas.Go(func() {
				if _, err := a.ApplyFile(t.Context(), file, admin.ApplyOptions{}); err != nil {
					t.Error(err)
				}
			})
		}
		replicas.Wait()
		wantShopUnchanged(t, n)
	})
}
