// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
	"testing"
	"time"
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

func TestInitialRebalanceDelayDefaultsToZeroOnlyInDeveloperMode(t *testing.T) {
	for variables, want := range map[string]time.Duration{
		"MARGAY_KAFKA_PLAINTEXT=true":                                         3 * time.Second,
		"MARGAY_KAFKA_PLAINTEXT=true MARGAY_KAFKA_INITIAL_REBALANCE_DELAY=0s": 0,
		"MARGAY_KAFKA_DEV=true":                                               0,
		"MARGAY_KAFKA_DEV=true MARGAY_KAFKA_INITIAL_REBALANCE_DELAY=3s":       3 * time.Second,
	} {
		r, err := Load(Input{Environ: append(strings.Fields(variables), "HOME=/home/ann")})
		if err != nil {
			t.Fatal(err)
		}
		if got := *r.Config.Kafka.node().InitialRebalanceDelay; got != want {
			t.Errorf("%s: the delay is %v, want %v", variables, got, want)
		}
	}
}

func TestKafkaLoginsThatCannotWorkAreRefused(t *testing.T) {
	for settings, want := range map[string]string{
		"MARGAY_KAFKA_MECHANISMS=PLAIN":                                    "need kafka.listen",
		"MARGAY_KAFKA_DEV=true MARGAY_KAFKA_MECHANISMS=OAUTHBEARER":        "has no logins",
		"MARGAY_KAFKA_PLAINTEXT=true MARGAY_KAFKA_CLIENT_CA=ca.pem":        "needs TLS",
		"MARGAY_KAFKA_PLAINTEXT=true MARGAY_KAFKA_MECHANISMS=PLAIN,GSSAPI": "is not one of",
		"MARGAY_KAFKA_PLAINTEXT=true MARGAY_KAFKA_MECHANISMS=none":         "need a CA",
	} {
		if _, err := Load(Input{Environ: strings.Fields("HOME=/home/a " + settings)}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", settings, err, want)
		}
	}
}
