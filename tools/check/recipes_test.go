// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// Kafka 4's client refuses a token endpoint that the JVM's options do not list. No test has that client.
func TestJavaRecipeAllowsItsTokenEndpoint(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/kafka-logins.md")
	if err != nil {
		t.Fatal(err)
	}
	endpoint := regexp.MustCompile(`(?m)^sasl\.oauthbearer\.token\.endpoint\.url=(\S+)$`).FindSubmatch(page)
	if endpoint == nil {
		t.Fatal("the page has no recipe for Java")
	}
	option := "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=" + string(endpoint[1]) + " "
	if !strings.Contains(string(page), option) {
		t.Errorf("the page lacks %s", option)
	}
}
