// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"errors"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/margaytest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

func errorOf[T any](_ T, err error) error { return err }

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func restClient(t *testing.T, cc control.Context) *control.Client {
	t.Helper()
	api, err := control.NewClient(cc.Client())
	noError(t, err)
	t.Cleanup(api.Close)
	return api
}

func TestBackupKeyFollowsTheCatalogAndChangesNothing(t *testing.T) {
	ctx, n := within(t), margaytest.Start(t)
	fillStream(t, n, 1)
	cc := n.Context()
	operator := restClient(t, cc)
	grant, err := token.ParseGrant("backup")
	noError(t, err)
	spec := control.APIKeySpec{Name: "standby", Grants: []token.Grant{grant}}
	key, err := operator.Tenancy().Keys(cc.Tenant).Create(ctx, spec)
	noError(t, err)
	cc.APIKey = key.Secret
	standby := restClient(t, cc)
	contents := func() string {
		head, err := standby.CatalogHead(ctx)
		noError(t, err)
		return head.Contents
	}

	noError(t, standby.ReportStandby(ctx, "b", control.StandbyReport{}))
	before := contents()
	noError(t, errorOf(standby.ExportCatalog(ctx)))
	noError(t, errorOf(standby.Nodes(ctx)))
	noError(t, errorOf(standby.Shards(ctx, cc.Tenant, cc.Namespace, "s")))
	noError(t, standby.ReportStandby(ctx, "b", control.StandbyReport{LagSeconds: 7, Shards: 2, Fault: strings.Repeat("é", 9000)}))
	for name, err := range map[string]error{
		"publish":    errorOf(n.Connect(client.WithContext(cc)).Publisher("s").Publish(ctx, client.Record{})),
		"delete log": standby.Logs(control.PresetStream).Delete(ctx, cc.Tenant, cc.Namespace, "s", 0),
		"create key": errorOf(standby.Tenancy().Keys(cc.Tenant).Create(ctx, control.APIKeySpec{Name: "k"})),
		"read-only":  errorOf(standby.SetReadOnly(ctx, "")),
		"hand over":  errorOf(standby.HandOver(ctx, control.HandoverRequest{ID: "b"})),
		"lift":       standby.LiftReadOnly(ctx),
		"forget":     standby.ForgetStandby(ctx, "b"),
	} {
		if !errors.Is(err, code.PermissionDenied) && !errors.Is(err, code.NotFound) {
			t.Errorf("%s: got %v", name, err)
		}
	}
	if _, audit := get(t, n.HTTP()+"/v1/audit", owner(t, n)); strings.Contains(audit, "report-standby") { // also stores the backlog
		t.Errorf("reports are audited: %s", audit)
	}
	if contents() != before {
		t.Error("the standby's own requests have changed the catalog's contents")
	}
	noError(t, errorOf(operator.CreateStream(ctx, "acme", "prod", control.StreamSpec{Name: "new"})))
	if contents() == before {
		t.Error("a new log has not changed the catalog's contents")
	}
	if _, err := operator.Tenancy().Keys("acme").Create(ctx, spec); !errors.Is(err, code.BadRequest) {
		t.Errorf("a tenant's key with the grant: got %v", err)
	}

	n.Restart()
	_, metrics := get(t, n.HTTP()+"/metrics", owner(t, n))
	for _, want := range []string{`up{standby="b"} 1`, `lag_seconds{standby="b"} 7`, `stopped_shards{standby="b"} 2`} {
		if !strings.Contains(metrics, "margay_controlplane_standby_"+want) {
			t.Errorf("the metrics lack %s", want)
		}
	}
}

func TestReadOnlyNodeRefusesChangesAcrossARestart(t *testing.T) {
	ctx, n := within(t), margaytest.Start(t)
	fillStream(t, n, 1)
	cc := n.Context()
	api := restClient(t, cc)
	keys, streams := api.Tenancy().Keys(cc.Tenant), api.Logs(control.PresetStream)
	noError(t, errorOf(keys.Create(ctx, control.APIKeySpec{Name: "leaked"})))
	noError(t, api.ReportStandby(ctx, "b", control.StandbyReport{}))
	noError(t, errorOf(api.SetReadOnly(ctx, "b.example")))
	n.Restart()
	noError(t, errorOf(api.AwaitReadOnly(ctx)))

	c := n.Connect()
	for name, err := range map[string]error{
		"publish":    errorOf(c.Publisher("s").Publish(ctx, client.Record{})),
		"consume":    errorOf(c.Queue("s").Consume(ctx, "g")),
		"create log": errorOf(streams.Create(ctx, cc.Tenant, cc.Namespace, control.LogSpec{Name: "new"})),
		"add shards": errorOf(streams.Update(ctx, cc.Tenant, cc.Namespace, "s", 0, control.LogPatch{Shards: new(3), MoveKeys: true})),
		"delete log": streams.Delete(ctx, cc.Tenant, cc.Namespace, "s", 0),
		"create key": errorOf(keys.Create(ctx, control.APIKeySpec{Name: "k"})),
	} {
		if !errors.Is(err, client.ErrReadOnly) || code.From(err).Class != code.ClassRefused || !strings.Contains(err.Error(), "b.example") {
			t.Errorf("%s: got %v", name, err)
		}
	}
	noError(t, errorOf(streams.Create(ctx, cc.Tenant, cc.Namespace, control.LogSpec{Name: "s"}))) // it exists
	noError(t, keys.Delete(ctx, "leaked", 0))
	noError(t, api.ReportStandby(ctx, "b", control.StandbyReport{Shards: 2}))
	if s := statusOf(t, n); s.Verdict != control.Healthy || len(s.Warnings) != 1 || !s.ReadOnly.Complete {
		t.Errorf("the status is %+v", s)
	}
	export, err := api.ExportCatalog(ctx)
	noError(t, err)
	for _, row := range export.Rows {
		if row.Kind == "read_only" || row.Kind == "standby" {
			t.Errorf("a restored copy would inherit the row %s%s", row.Kind, row.Key)
		}
	}

	noError(t, api.LiftReadOnly(ctx))
	noError(t, errorOf(c.Publisher("s").Publish(ctx, client.Record{})))
}
