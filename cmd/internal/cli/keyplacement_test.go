// SPDX-License-Identifier: Apache-2.0

package cli_test

import (
	"strings"
	"testing"
)

func TestKeyPlacementSendsOnlyAKnownPlacement(t *testing.T) {
	var plane planeStub
	got := planeShell(t, &plane).run(t.Context(), "key-placement", "set", "orders", "hom")
	if got.code != 2 || len(plane.bodies) > 0 {
		t.Errorf("%+v after requests %q, want exit code 2 and no request", got, plane.bodies)
	}
	got = planeShell(t, &plane).run(t.Context(), "key-placement", "set", "orders", "home")
	const want = `PUT /v1/tenants/default/namespaces/default/logs/orders/key-placement {"keys":"home"}`
	if got.code != 0 || !strings.Contains(strings.Join(plane.bodies, "\n"), want) {
		t.Errorf("%+v after requests %q, want %s", got, plane.bodies, want)
	}
}
