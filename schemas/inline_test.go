// SPDX-License-Identifier: Apache-2.0

package schemas_test

import (
	"fmt"
	"testing"

	"margay.dev/schemas"
)

func TestResolvedAvroDefinesEachTypeOnce(t *testing.T) {
	const leaf, otherLeaf = `{"type":"enum","name":"x.Leaf","symbols":["A"]}`, `{"type":"enum","name":"x.Leaf","symbols":["B"]}`
	const plain = `{"type":"fixed","name":"Plain","namespace":"","size":1}`
	left := func(typ string) string { return record("x.Left", field("v", typ)) }
	r := registry{
		"x.Leaf":   source("", leaf),
		"Plain":    source("", plain),
		"x.Plain":  source("", `{"type":"fixed","name":"x.Plain","aliases":[".Old"],"size":2}`),
		"x.Left":   source("", left(`"Leaf"`), "x.Leaf"),
		"x.Left@2": source("", left(leaf)),
		"x.Left@3": source("", left(otherLeaf)),
		"x.Both":   source("", record("x.Both", field("l", `"Left"`)), "x.Left@3"),
		"d0":       source("", record("d0")),
	}
	for i := range 70 {
		r[fmt.Sprint("d", i+1)] = source("", record(fmt.Sprint("d", i+1), field("f", fmt.Sprintf(`"d%d"`, i))), fmt.Sprint("d", i))
	}
	top := func(a, b string) string { return record("x.Top", field("a", a), field("b", b)) }
	for _, c := range []struct {
		source schemas.Source
		want   string // empty if the schema cannot be one text
	}{
		{source("", top(`"Left"`, `["null","Leaf"]`), "x.Left"), top(left(leaf), `["null","Leaf"]`)},
		{source("", top(`"Leaf"`, `"Left"`), "x.Left"), top(leaf, left(`"Leaf"`))},
		{source("", `["x.Leaf","x.Left"]`, "x.Left"), `[` + leaf + `,` + left(`"Leaf"`) + `]`},
		{source("", top(`"Plain"`, `"Plain"`), "Plain"), top(plain, `"Plain"`)},
		{source("", top(`["Plain",".Plain"]`, `".Plain"`), "Plain", "x.Plain"), top(`[`+r["x.Plain"].Text+`,`+plain+`]`, `".Plain"`)},
		{source("", top(`"Leaf"`, `"Left"`), "x.Leaf", "x.Left@2"), top(leaf, left(`"Leaf"`))},
		{source("", top(`"Leaf"`, `"Left"`), "x.Leaf", "x.Left@3"), ""},
		{source("", top(`"Left"`, `"Both"`), "x.Left", "x.Both"), ""},
		{r["d70"], ""},
	} {
		stored, err := schemas.Parse(c.source, r.resolve)
		if err != nil {
			t.Fatal(err)
		}
		if c.want == "" {
			if stored.Resolved() != stored.Text() {
				t.Errorf("%s is resolved as %s", stored.Text(), stored.Resolved())
			}
			continue
		}
		want := parse(t, schemas.Avro, c.want)
		if parse(t, schemas.Avro, stored.Resolved()).Normal() != want.Normal() || !want.Inlines(stored) {
			t.Errorf("%s is resolved as %s, want %s", stored.Text(), stored.Resolved(), c.want)
		}
		if parse(t, schemas.Avro, top(left(otherLeaf), `["null","Leaf"]`)).Inlines(stored) {
			t.Errorf("another schema inlines %s", stored.Text())
		}
	}
}
