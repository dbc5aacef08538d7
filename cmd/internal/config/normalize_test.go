// SPDX-License-Identifier: Apache-2.0

package config

import (
	"os"
	"strings"
	"testing"
)

func TestValuesAsPeopleTypeThem(t *testing.T) {
	r := load(t, Input{
		File:    write(t, "\ufefftcp: False\r\ndata: ~/margay\r\nlog:\r\n  level: DEBUG\r\nlimits:\r\n  connections: 20_000\r\n"),
		Environ: env("MARGAY_LOG_FORMAT=JSON\r", "MARGAY_SESSION_IDLE=2 min", "MARGAY_STORAGE_KEY_MEMORY=1.5gi"),
	})
	for path, want := range map[string]string{
		"tcp": "false", "data": "/srv/user/margay", "log.level": "debug", "limits.connections": "20000",
		"log.format": "json", "session.idle": "2m", "storage.key_memory": "1536MiB",
	} {
		if got := r.at(t, path).Value; got != want {
			t.Errorf("%s = %q, want %q", path, got, want)
		}
	}
}

// Data that is stored in a directory named ~ must open.
func TestExistingDirectoryNamedTildeIsKept(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.MkdirAll("~/margay", 0o700); err != nil {
		t.Fatal(err)
	}
	if got := load(t, Input{File: write(t, "data: ~/margay")}).Config.Data; !strings.HasSuffix(got, "/~/margay") {
		t.Errorf("data = %q", got)
	}
}
