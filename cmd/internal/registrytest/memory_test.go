// SPDX-License-Identifier: Apache-2.0

package registrytest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/sr"

	"margay.dev/node"
)

// The limit is far above what the tests of this process use, so that the broker refuses nothing.
const memoryLimit = 400 << 20

func withMemoryLimit(c *node.Config) { c.MemoryLimit = memoryLimit }

// documented returns a large schema that is cheap to parse.
func documented(name string, i int) sr.Schema {
	return sr.Schema{Schema: fmt.Sprintf(`{"type":"record","name":%q,"doc":"%d %s","fields":[]}`, name, i, strings.Repeat("x", 900_000))}
}

func TestSchemaThatTheMemoryCannotHoldIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := startNode(t, withMemoryLimit)
		var fields []string
		for i := range 32_000 {
			fields = append(fields, fmt.Sprintf(`{"name":"f%d","type":"int"}`, i))
		}
		dense := `{"type":"record","name":"R","fields":[` + strings.Join(fields, ",") + "]}"
		response := s.do(http.MethodPost, "/compatibility/subjects/s/versions", fmt.Sprintf(`{"schema": %q}`, dense))
		if !strings.Contains(response, "42209") || !strings.Contains(response, "limits.memory") {
			t.Errorf("got %.200s", response)
		}
		got(s.owner().RegisterSchema(t.Context(), "s", documented("R", 0), -1, -1))(t)
	})
}

func TestNamespaceAboveTheMemoryBudgetServesItsTexts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := startNode(t, withMemoryLimit)
		cl, ctx := s.owner(), t.Context()
		first := got(cl.CreateSchema(ctx, "old", record("a")))(t)
		for i := range memoryLimit/16/900_000 + 1 {
			got(cl.RegisterSchema(ctx, fmt.Sprint("bulk", i), documented("Bulk", i), -1, -1))(t)
		}
		same(t, got(cl.SchemaByID(ctx, first.ID))(t), first.Schema)
		same(t, got(cl.CreateSchema(ctx, "old", record("a")))(t), first)
		same(t, strings.Contains(s.do(http.MethodGet, "/schemas?subjectPrefix=old", ""), "fields"), true)
		fails(t, errOf(cl.RegisterSchema(ctx, "old", sr.Schema{Schema: `"int"`}, -1, -1)), 409)
		user := sr.Schema{Schema: `["null", "R"]`, References: []sr.SchemaReference{{Name: "R", Subject: "old", Version: 1}}}
		got(cl.RegisterSchema(ctx, "user", user, -1, -1))(t)
	})
}
