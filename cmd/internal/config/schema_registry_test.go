// SPDX-License-Identifier: Apache-2.0

package config

import (
	"fmt"
	"strings"
	"testing"

	"margay.dev/node"
)

func TestSchemaRegistrySettings(t *testing.T) {
	for text, want := range map[string]string{
		"kafka: {dev: true}": "<nil>",

		"schema_registry: {enabled: true}": "&{Listen: Advertise: Dev:false Plaintext:false}",

		"schema_registry: {listen: '0.0.0.0:1'}\nkafka: {plaintext: true}":      "&{Listen:0.0.0.0:1 Advertise: Dev:false Plaintext:false}",
		"schema_registry: {enabled: true}\nkafka: {dev: true, plaintext: true}": "Dev:true Plaintext:true",
		"schema_registry: {enabled: true, plaintext: true}\nkafka: {dev: true}": "also needs kafka.plaintext",
		"schema_registry: {advertise: example.com}":                             "need schema_registry.enabled",
	} {
		r, err := Load(Input{File: write(t, text+"\ndata: d\n")})
		got := fmt.Sprint(err)
		if err == nil {
			var n node.Config
			r.Config.Apply(&n)
			got = fmt.Sprintf("%+v", n.SchemaRegistry)
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}
