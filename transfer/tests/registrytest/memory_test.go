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

// dense returns a schema whose parse exceeds memoryLimit. Its first field has the given type.
func dense(first string) string {
	fields := []string{fmt.Sprintf(`{"name":"first","doc":"a b","type":%q}`, first)}
	for i := range 32_000 {
		fields = append(fields, fmt.Sprintf(`{"name":"f%d","type":"int"}`, i))
	}
	return `{"type":"record","name":"Dense","fields":[` + strings.Join(fields, ",") + "]}"
}

func TestStoredSchemaKeepsItsIDUnderALowerMemoryLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := startNode(t)
		cl, ctx := s.owner(), t.Context()
		got(cl.CreateSchema(ctx, "part", record("a")))(t)
		got(cl.CreateSchema(ctx, "part", record("b")))(t)
		large := func(text string, part int) sr.Schema {
			return sr.Schema{Schema: text, References: []sr.SchemaReference{{Name: "R", Subject: "part", Version: part}}}
		}
		text := dense("R")
		id := got(cl.RegisterSchema(ctx, "s", large(text, 1), -1, -1))(t)
		n.Stop()

		_, s = startNode(t, withMemoryLimit, func(c *node.Config) { c.Dir = n.Dir() })
		cl = s.owner()
		for _, unchanged := range []sr.Schema{large(text, 1), large(strings.Replace(text, ",", ",\n ", 3), 1)} {
			same(t, got(cl.LookupSchema(ctx, "s", unchanged))(t).ID, id)
			same(t, got(cl.RegisterSchema(ctx, "s", unchanged, -1, -1))(t), id)
		}
		for _, other := range []sr.Schema{
			large(text, 2),
			large(strings.Replace(text, "a b", "ab", 1), 1),
			withProperties(large(text, 1), map[string]string{"owner": "x"}),
		} {
			fails(t, errOf(cl.LookupSchema(ctx, "s", other)), 42209)
			fails(t, errOf(cl.RegisterSchema(ctx, "s", other, -1, -1)), 42209)
		}

		// A new version must be parsed, even if it repeats a soft-deleted one.
		noError(t, cl.DeleteSchema(ctx, "s", 1, sr.SoftDelete))
		same(t, got(cl.LookupSchema(sr.WithParams(ctx, sr.ShowDeleted), "s", large(text, 1)))(t).ID, id)
		fails(t, errOf(cl.RegisterSchema(ctx, "s", large(text, 1), -1, -1)), 42209)
	})
}

func TestSchemaThatTheMemoryCannotHoldIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, s := startNode(t, withMemoryLimit)
		response := s.do(http.MethodPost, "/compatibility/subjects/s/versions", fmt.Sprintf(`{"schema": %q}`, dense("int")))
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
