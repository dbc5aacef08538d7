// SPDX-License-Identifier: Apache-2.0

package report

import (
	"os"
	"strings"
	"testing"
)

func TestPublishedFiguresMatchTheStoredSamples(t *testing.T) {
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	const root = "../../../"
	r, err := Read(root+"docs/benchmarks", "versus")
	if err != nil {
		t.Fatal(err)
	}
	if r.Quick {
		t.Error("the published report is a smoke test")
	}
	if *update {
		if err := r.Write(root+"docs/benchmarks", "versus"); err != nil {
			t.Fatal(err)
		}
		if err := r.WriteHeadline(root + "README.md"); err != nil {
			t.Fatal(err)
		}
	}
	for file, part := range map[string]string{"docs/benchmarks/versus.md": "page", "README.md": "headline"} {
		var want strings.Builder
		if err := r.render(&want, part); err != nil {
			t.Fatal(err)
		}
		if got, err := os.ReadFile(root + file); err != nil || !strings.Contains(string(got), want.String()) {
			t.Errorf("%s does not match versus.json; -update rewrites it (%v)", file, err)
		}
	}
}
