// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"strings"
	"testing"
)

func TestCommandsFindKeysOfEarlierVersions(t *testing.T) {
	t.Parallel()
	s := startSchemaShell(t)
	s.expect(0, "", "cache create c")
	s.expect(0, "", "stream create s")
	const key = `{"item":"pen"} --key-schema k`
	s.expect(0, orderV1, "schema register k -")
	s.expect(0, "41", "put c "+key)
	s.expect(0, "first", "pub s --key "+key)
	s.expect(0, strings.Replace(orderV1, "{", `{"doc": "An order",`, 1), "schema register k -", "version 2")
	s.expect(0, "", "schema delete k --version 1")

	s.expect(0, "second", "pub s --key "+key)
	s.expect(0, "", "sub s --end --key "+key, "first", "second")
	s.expect(0, "", "incr c "+key, " is 42")
	s.expect(0, "", "touch c --ttl 1h "+key)
	s.expect(0, "", "get c "+key, "\t42")
	s.expect(0, "", "watch c --snapshot --count 1 --key "+key, "\t42", "has 2 versions")

	s.expect(0, "new", "put c "+key, "also be stored")
	s.expect(0, "", "get c "+key, "\tnew", "with 2 versions")
	s.expect(0, "", "del c "+key)
	if left := s.expect(0, "", "cache keys c"); left != "" {
		t.Errorf("the cache still has %q", left)
	}
}

func TestSchemaImportNeedsConsentForWhatIsMissing(t *testing.T) {
	t.Parallel()
	s := startSchemaShell(t)
	s.expect(0, orderV1, "schema register order -")
	importing := "schema import --namespace copy " + s.external()
	s.expect(0, "", importing)
	s.expect(0, "", "schema delete order --namespace copy")
	s.expect(4, "", importing, "order: the versions [1] are soft-deleted", "--accept-missing")
	s.expect(0, "", importing+" --accept-missing", "warning: order: ")
}
