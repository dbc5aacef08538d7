// SPDX-License-Identifier: Apache-2.0

package code

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "regenerate docs/reference/errors.md")

// TestReferencePage compares docs/reference/errors.md with the table. `go test ./code -update`
// rewrites it.
func TestReferencePage(t *testing.T) {
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	path := filepath.Join("..", "..", "docs", "reference", "errors.md")
	want := reference()
	if *update {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/reference/errors.md is stale: run go test ./code -update in wire")
	}
}

func reference() string {
	var b strings.Builder
	b.WriteString(`# Errors

<!-- Generated from wire/code/table.go: go test ./code -update (in wire). -->

Every error has a code with a stable number and name, a class, and a message that may change. It may also have a time
to wait, an address with a generation, and details.

| class | the request was | a retry |
| --- | --- | --- |
| refused | certainly not applied | may succeed later (after the given time) or elsewhere (at the given address) |
| fatal | certainly not applied | fails again unchanged |
| unknown | perhaps applied | needs the same producer and sequence; or check the outcome first |

An error's class may differ from its code's default below. For example, a timeout before anything was sent is refused.

| number | name | class | meaning | remedy |
| --- | --- | --- | --- | --- |
`)
	for _, c := range All() {
		fmt.Fprintf(&b, "| %d | `%s` | %s | %s | %s |\n", c, c.Error(), c.Class(), table[c].meaning, c.Remedy())
	}
	b.WriteString(`
Details: earliest and latest (offsets that can be read, the latest exclusive), last sequence (of the producer),
resume at (an offset), limit (the bound that was exceeded), shard, index (of a record in its batch, or of an item in its list),
subcode.

A subcode marks one cause of a code, and has the number below. A REST response has its name in the field "subcode".

`)
	for s := Subcode(1); int(s) < len(subcodeNames); s++ {
		fmt.Fprintf(&b, "%d. `%s`\n", s, s.Error())
	}
	return b.String()
}
