// SPDX-License-Identifier: Apache-2.0

package kafka_test

import (
	"strings"
	"testing"
)

// An unset shell variable must not select the context's namespace, or all logs.
func TestKafkaGroupCommandsRefuseEmptyFlags(t *testing.T) {
	for _, args := range []string{"delete g --namespace=", "reset g latest --namespace=", "reset g latest --log="} {
		var plane planeStub
		got := planeShell(t, &plane).run(t.Context(), strings.Fields("kafka-group "+args)...)
		if got.code != 2 || !strings.Contains(got.err, "is empty") || len(plane.bodies) > 0 {
			t.Errorf("%s: %+v after requests %q, want exit code 2 and no request", args, got, plane.bodies)
		}
	}
	var plane planeStub
	if got := planeShell(t, &plane).run(t.Context(), "kafka-group", "delete", "g"); got.code != 0 {
		t.Errorf("without the flag: %+v", got)
	}
}
