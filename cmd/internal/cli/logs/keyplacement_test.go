// SPDX-License-Identifier: Apache-2.0

package logs_test

import (
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
)

func TestKeyPlacementSendsOnlyAKnownPlacement(t *testing.T) {
	var plane clitest.Plane
	got := clitest.PlaneShell(t, &plane).Run(t.Context(), "key-placement", "set", "orders", "hom")
	if got.Code != 2 || len(plane.Bodies) > 0 {
		t.Errorf("%+v after requests %q, want exit code 2 and no request", got, plane.Bodies)
	}
	got = clitest.PlaneShell(t, &plane).Run(t.Context(), "key-placement", "set", "orders", "home")
	const want = `PUT /v1/tenants/default/namespaces/default/logs/orders/key-placement {"keys":"home"}`
	if got.Code != 0 || !strings.Contains(strings.Join(plane.Bodies, "\n"), want) {
		t.Errorf("%+v after requests %q, want %s", got, plane.Bodies, want)
	}
}
