// SPDX-License-Identifier: Apache-2.0

package kafka_test

import (
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
)

// An unset shell variable must not select the context's namespace, or all logs.
func TestKafkaGroupCommandsRefuseEmptyFlags(t *testing.T) {
	for _, args := range []string{"delete g --yes --namespace=", "reset g latest --yes --namespace=", "reset g latest --log="} {
		var plane clitest.Plane
		got := clitest.PlaneShell(t, &plane).Run(t.Context(), strings.Fields("kafka-group "+args)...)
		if got.Code != 2 || !strings.Contains(got.Err, "is empty") || len(plane.Bodies) > 0 {
			t.Errorf("%s: %+v after requests %q, want exit code 2 and no request", args, got, plane.Bodies)
		}
	}
	var plane clitest.Plane
	if got := clitest.PlaneShell(t, &plane).Run(t.Context(), "kafka-group", "delete", "g", "--yes"); got.Code != 0 {
		t.Errorf("without the flag: %+v", got)
	}
}
