// SPDX-License-Identifier: Apache-2.0

package registrytest

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/sr"

	"margay.dev/wire/token"
)

func TestNarrowKeyReadsOtherLogsSchemasOnlyByID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := startNode(t)
		ctx, owner := t.Context(), s.owner()
		for _, subject := range []string{"devices-value", "payments-value", "money-value", "com.shop.Order"} {
			got(owner.RegisterSchema(ctx, subject, record("a"), -1, -1))(t)
		}
		referring := func(subject string) sr.Schema {
			return sr.Schema{Schema: `["null", "string"]`, References: []sr.SchemaReference{{Name: "r", Subject: subject, Version: 1}}}
		}
		id := got(owner.RegisterSchema(ctx, "refunds-value", referring("money-value"), -1, -1))(t)
		device := s
		device.key = newKey(t, n.Control(), "d1", grant(token.Publish, "default/devices", "device/d1/#"))
		cl := device.owner()

		got(cl.SchemaByID(ctx, id))(t)
		for path, status := range map[string]string{
			"/subjects/devices-value/versions/latest":  "200",
			"/subjects/com.shop.Order/versions/latest": "200",
			"/subjects/money-value/versions/1":         "200", // a schema with an id refers to it
			"/subjects/money-value/versions/latest":    "403",
			"/subjects/payments-value/versions":        "403",
			"/subjects/payments-value/versions/1":      "403",
			"/subjects/missing-value/versions/1":       "403",
			"/config/payments-value":                   "403",
		} {
			if response := device.do("GET", path, ""); !strings.HasPrefix(response, status) {
				t.Errorf("GET %s: got %s, want %s", path, response, status)
			}
		}
		shared := got(cl.LookupSchema(ctx, "devices-value", record("a")))(t).ID
		same(t, got(cl.Subjects(ctx))(t), []string{"com.shop.Order", "devices-value"})
		same(t, len(got(cl.AllSchemas(ctx))(t)), 2)
		same(t, len(got(cl.SchemaUsagesByID(ctx, shared))(t)), 2)
		fails(t, errOf(cl.LookupSchema(ctx, "payments-value", record("a"))), 40301)
		fails(t, errOf(cl.CheckCompatibility(ctx, "devices-value", -1, referring("payments-value"))), 40301)

		// A serializer repeats the registration of a shared subject at its start.
		same(t, got(cl.RegisterSchema(ctx, "com.shop.Order", record("a"), -1, -1))(t), shared)
	})
}
