// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func shopManifest(replacements ...string) (m control.Manifest) {
	const text = `{"tenants": [{
		"name": "shop", "quota": {"logs": 3},
		"roles": [{"name": "reader", "grants": [{"actions": ["subscribe"], "resource": "prod/*"}]}],
		"providers": [{"name": "sso", "issuer": "https://login.invalid", "audience": "margay",
			"mappings": [{"claim": "groups", "value": "staff", "role": "reader"}]}],
		"namespaces": [{"name": "prod",
			"streams": [{"name": "orders", "shards": 2, "max_age": "7d", "quota": {"bytes_in": 1000}}],
			"caches": [{"name": "carts", "ttl": "1h"}],
			"queues": [{"name": "mail", "fsync": "interval"}]}]}]}`
	value(0, json.Unmarshal([]byte(strings.NewReplacer(replacements...).Replace(text)), &m))
	return m
}

func TestExportAppliesToAnotherCatalog(t *testing.T) {
	s, other, ctx := newSite(t), newSite(t), t.Context()
	diff := value(s.Diff(ctx, shopManifest()))
	s.expect(code.NotFound, errOf(s.Tenants().Get(ctx, "shop")))
	if applied := value(s.Apply(ctx, shopManifest(), diff.Digest)); len(diff.Changes) != 9 || !reflect.DeepEqual(applied, diff) {
		t.Errorf("planned %+v, applied %+v", diff, applied)
	}
	if entries := collect(s.Audit(ctx, "shop", 0)); len(entries) != 9 {
		t.Errorf("audited %+v", entries)
	}
	exported := value(s.Export(ctx, ""))
	value(other.Apply(ctx, exported, ""))
	for _, m := range []control.Manifest{shopManifest(), exported} {
		if d := value(other.Diff(ctx, m)); len(d.Changes) != 0 {
			t.Errorf("the copy differs: %+v", d)
		}
	}
	changed := shopManifest("7d", "30d")
	s.expect(code.Conflict, errOf(s.Apply(ctx, changed, diff.Digest)))
	want := []control.DiffEntry{{Action: "update", Kind: "stream", Name: "shop/prod/orders", Fields: []string{`max_age: "7d" -> "30d"`}}}
	if got := value(s.key("shop", "boss", "admin").Tenancy().Apply(ctx, changed, "")); !reflect.DeepEqual(got.Changes, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := value(s.operator.Stream(ctx, "shop", "prod", "orders")); got.MaxAge.String() != "30d" {
		t.Errorf("max_age is %v", got.MaxAge)
	}
	s.expect(code.BadRequest, errOf(s.Apply(ctx, shopManifest(`"shards": 2`, `"shards": 3`), "")))
}

func TestExportNamesWhatEarlierReleasesLeftEmpty(t *testing.T) {
	s, other, ctx := newSite(t), newSite(t), t.Context()
	old := shopManifest(`"shards": 2`, `"shards": 2, "partitioner": "xxh64"`, `"ttl": "1h"`, `"tombstone_retention": "0s"`)
	value(s.Apply(ctx, old, ""))
	if d := value(s.Diff(ctx, shopManifest(`, "ttl": "1h"`, ``))); len(d.Changes) != 0 {
		t.Errorf("a manifest that omits the settings differs: %+v", d)
	}
	s.expect(code.BadRequest, errOf(s.Diff(ctx, shopManifest(`"shards": 2`, `"shards": 2, "partitioner": "murmur2"`))))

	value(other.Apply(ctx, value(s.Export(ctx, "")), ""))
	if got := value(other.operator.Stream(ctx, "shop", "prod", "orders")); got.Partitioner != "" {
		t.Errorf("the copy has the partitioner %s", got.Partitioner)
	}
	if got := value(other.operator.Logs(control.PresetCache).Get(ctx, "shop", "prod", "carts")); got.TombstoneRetention != 0 {
		t.Errorf("the copy keeps tombstones for %v", got.TombstoneRetention)
	}
}

func TestInvalidManifestChangesNothing(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	for _, c := range [][3]string{
		{`"interval"`, `"often"`, "queue shop/prod/mail: fsync"},
		{`"mail"`, `"carts"`, "appears twice"},
		{`"logs": 3`, `"logs": 2`, "allows 2 logs"},
		{`"role": "reader"`, `"role": "writer"`, `role "writer" does not exist`},
		{`prod/*`, `acme/prod/*`, "outside tenant shop"},
		{`https:`, `http:`, "https URL"},
		{`"prod"`, `"../acme"`, "is not a valid name"},
		{`1000`, `-1`, "bytes_in"},
	} {
		if _, err := s.Apply(ctx, shopManifest(c[0], c[1]), ""); err == nil || !strings.Contains(err.Error(), c[2]) {
			t.Errorf("with %s: got %v, want %q", c[1], err, c[2])
		}
		s.expect(code.NotFound, errOf(s.Tenants().Get(ctx, "shop")))
	}
}

func TestManifestAddsShardsOnlyWithConsent(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	value(s.Apply(ctx, shopManifest(), ""))
	more := shopManifest(`"shards": 2`, `"shards": 5`)
	s.expect(code.BadRequest, errOf(s.Diff(ctx, more)))
	diff := value(s.DiffMovingKeys(ctx, more))
	if want := []string{"shards: 2 -> 5"}; len(diff.Changes) != 1 || !reflect.DeepEqual(diff.Changes[0].Fields, want) {
		t.Fatalf("got %+v, want %q", diff, want)
	}
	value(s.ApplyMovingKeys(ctx, more, diff.Digest))
	if got := value(s.operator.Stream(ctx, "shop", "prod", "orders")); got.Shards != 5 || got.FirstShards != 2 {
		t.Errorf("%d shards, first %d", got.Shards, got.FirstShards)
	}
	for _, m := range []control.Manifest{shopManifest(), more, value(s.Export(ctx, ""))} {
		if d := value(s.Diff(ctx, m)); len(d.Changes) != 0 {
			t.Errorf("a manifest of the grown stream differs: %+v", d)
		}
	}
	s.expect(code.BadRequest, errOf(s.DiffMovingKeys(ctx, shopManifest(`"shards": 2`, `"shards": 1`))))
}

func TestManifestOfOneShardStaysValidAfterThePartitionerHasChanged(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	first := shopManifest(`"shards": 2`, `"shards": 1, "partitioner": "xxh64"`)
	value(s.Apply(ctx, first, ""))
	value(s.ApplyMovingKeys(ctx, shopManifest(`"shards": 2`, `"shards": 2, "partitioner": "murmur2"`), ""))
	if d := value(s.Diff(ctx, first)); len(d.Changes) != 0 {
		t.Errorf("the first manifest differs: %+v", d)
	}
}

func TestExportOmitsTheDefaultsOfASingleNode(t *testing.T) {
	s, ctx := newSite(t), t.Context()
	value(s.Apply(ctx, shopManifest(`"ttl": "1h"`, `"replicas": 1, "min_ack": "quorum"`), ""))
	prod := value(s.Export(ctx, "shop")).Tenants[0].Namespaces[0]
	if l := prod.Streams[0]; l.Replicas != nil || l.MinAck != nil {
		t.Errorf("a log with the defaults is exported as %s", value(json.Marshal(l)))
	}
	if l := prod.Caches[0]; !reflect.DeepEqual(l.Replicas, new(1)) || !reflect.DeepEqual(l.MinAck, new(control.AckQuorum)) {
		t.Errorf("a log with chosen settings is exported as %s", value(json.Marshal(l)))
	}
}
