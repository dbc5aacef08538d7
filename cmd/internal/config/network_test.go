// SPDX-License-Identifier: Apache-2.0

package config

import (
	"strings"
	"testing"
)

func TestListsAreSequencesOrCommaSeparated(t *testing.T) {
	for _, text := range []string{
		"tls: {names: [a.test, '::1']}", "tls:\r\n  names:\r\n  - a.test\r\n  - '::1'\r\n", "tls: {names: 'a.test, ::1,'}",
	} {
		if got := load(t, Input{File: write(t, text)}).Config.TLS.Names.String(); got != "a.test,::1" {
			t.Errorf("%q gives %q", text, got)
		}
	}
}

func TestUnusableNetworkSettingsAreRefused(t *testing.T) {
	for text, want := range map[string]string{
		"advertise: 0.0.0.0":                     "wildcard",
		"advertise: '[::]:7420'":                 "wildcard",
		"advertise: a:0":                         "port",
		"advertise: margay://a:1":                "host name",
		"tls: {names: [[a]]}":                    "single values",
		"tls: {cert: a}":                         "set together",
		"tls: {cert: a, key: b, names: c}":       "own certificate",
		"cluster: {controlplanes: 'http://a:1'}": "https://",
		"cluster: {name: ../b1}":                 "name must be",
	} {
		if _, err := Load(Input{File: write(t, "data: d\n"+text)}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
