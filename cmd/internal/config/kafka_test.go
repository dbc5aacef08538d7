// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
	"testing"
)

func TestOnlyPlaintextOpensDeveloperModeToTheNetwork(t *testing.T) {
	environ := []string{"HOME=/home/ann", "MARGAY_KAFKA_DEV=true", "MARGAY_KAFKA_LISTEN=0.0.0.0:9092"}
	if _, err := Load(Input{Environ: environ}); err == nil || !strings.Contains(err.Error(), "kafka.plaintext") {
		t.Errorf("without kafka.plaintext: %v", err)
	}
	r, err := Load(Input{Environ: append(environ, "MARGAY_KAFKA_PLAINTEXT=true")})
	if err != nil {
		t.Fatal(err)
	}
	if k := r.Config.Kafka.node(); !k.Dev || !k.Plaintext {
		t.Errorf("the listener is %+v", k)
	}
}
